package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master"
	"lcfs/master/mastertest"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/test/cluster"
)

const (
	profileTime = 10 * time.Second
	mostRests   = 6        // before a kill: all mounts connect to the restarted master first
	joining     = 64       // players that are made at once
	maxHeap     = 12 << 30 // of those that this process plays; masters need room for their state
)

// world is a cluster of real masters, and all others played.
type world struct {
	dir, profiles string
	masters       []*masterProcess
	authority     *pki.CA
	keys          *keys.Identity
	servers       int
	playing       *exec.Cmd    // plays them
	port          net.Listener // of all chunkservers
	probes        atomic.Int64 // connections to port
	dirs          []lcfs.Ino   // one for each mount
	mounts        []*mount
	running       sync.WaitGroup
}

func main() {
	runAsChild()
	dir := flag.String("dir", "", "where the masters' data stay; \"\": nowhere")
	servers := flag.Int("chunkservers", 10, "how many")
	mounts := flag.Int("mounts", 100, "how many")
	chunks := flag.Int("chunks", 0, "how many; each lies on two chunkservers")
	kills := flag.Int("kills", 3, "how often the leader is killed")
	rest := flag.Duration("rest", 20*time.Second, "time between two kills, in which processor time is measured")
	profiles := flag.String("profiles", "", "directory for profiles of the start, the rests and the kills")
	flag.Parse()
	// Thousands of mounts have a small heap each, not one of gigabytes that is looked through while
	// the leader changes. It is emptied before.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(maxHeap)
	if flag.NArg() > 0 || *servers < 1 || *mounts < 1 {
		fmt.Fprintln(os.Stderr, "usage: scale [flags], see -h")
		os.Exit(2)
	}
	if err := measureRecovery(*dir, *profiles, *servers, *mounts, *chunks, *kills, *rest); err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(1)
	}
}

func measureRecovery(dir, profiles string, servers, mounts, chunks, kills int, rest time.Duration) (err error) {
	if dir == "" {
		if dir, err = os.MkdirTemp("", "scale"); err != nil {
			return err
		}
		defer os.RemoveAll(dir)
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &world{dir: dir, profiles: profiles}
	defer w.stopAll(cancel)
	began := time.Now()
	if err := w.startAll(ctx, servers, mounts, chunks); err != nil {
		return err
	}
	fmt.Printf("%d chunkservers and %d mounts work after %.1f s\n", servers, mounts, time.Since(began).Seconds())
	for range kills {
		runtime.GC()
		for calm, rests := false, 0; !calm && rests < mostRests; rests++ {
			if calm, err = w.printIdleCost(rest); err != nil {
				return err
			}
		}
		if w.startProfiles("idle", nil); profiles != "" {
			time.Sleep(profileTime + time.Second)
		}
		o, err := w.killLeader(ctx)
		if err != nil {
			return err
		}
		fmt.Println(o)
	}
	return nil
}

// startAll starts the masters and then everybody else.
func (w *world) startAll(ctx context.Context, servers, mounts, chunks int) error {
	if err := w.startMasters(ctx); err != nil {
		return err
	}
	if err := w.startServers(servers); err != nil {
		return err
	}
	if err := w.formatVolume(ctx, mounts); err != nil {
		return err
	}
	if chunks > 0 {
		if err := w.addChunks(chunks); err != nil {
			return err
		}
	}
	w.mounts = make([]*mount, mounts)
	began := time.Now()
	return forEachParallel(mounts, func(i int) (err error) {
		if i > 0 && i%500 == 0 {
			fmt.Fprintf(os.Stderr, "%d mounts have started after %.0f s\n", i, time.Since(began).Seconds())
		}
		if i == mounts*3/4 {
			w.startProfiles("begin", nil)
		}
		w.mounts[i], err = w.openMount(ctx, i)
		return err
	})
}

func (w *world) startMasters(ctx context.Context) error {
	for n := 1; n <= 3; n++ {
		id := fmt.Sprint("master-", n)
		m := &masterProcess{config: masterConfig(filepath.Join(w.dir, id), id, cluster.FreeAddress(),
			cluster.FreeAddress())}
		var err error
		if n == 1 {
			if err = master.Init(ctx, m.config); err == nil {
				w.authority, err = mastertest.Authority(m.config.Dir)
			}
		} else {
			var token string
			if token, err = newToken(ctx, w.masters[0].config.Dir, lcfs.RoleMaster); err == nil {
				err = master.Join(ctx, m.config, token)
			}
		}
		if err != nil {
			return err
		}
		w.masters = append(w.masters, m)
		if err := m.start(); err != nil {
			return err
		}
	}
	return pollUntil(func() bool {
		voters, err := w.masters[0].timesLogged("master votes", time.Time{})
		return err == nil && len(voters) >= 2
	})
}

func pollUntil(done func() bool) error {
	for end := time.Now().Add(patience); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			return errors.New("it takes too long")
		}
	}
	return nil
}

func (w *world) masterAddrs() (addrs []string) {
	for _, m := range w.masters {
		addrs = append(addrs, m.config.Listen)
	}
	return addrs
}

// stopAll stops everybody, the masters first: nobody has to take leave.
func (w *world) stopAll(cancel context.CancelFunc) {
	cancel()
	for _, m := range w.masters {
		killProcess(m.cmd)
	}
	killProcess(w.playing)
	if w.port != nil {
		w.port.Close()
	}
	w.running.Wait()
}

// forEachParallel calls do for 0 to n-1, some at once, and returns the first error.
func forEachParallel(n int, do func(i int) error) error {
	var next atomic.Int64
	var failed atomic.Pointer[error]
	var running sync.WaitGroup
	for range min(n, joining) {
		running.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && failed.Load() == nil; i = int(next.Add(1)) - 1 {
				if err := do(i); err != nil {
					failed.Store(&err)
				}
			}
		})
	}
	running.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}

// percentile returns the duration that so many of a hundred do not exceed.
func percentile(all []time.Duration, of int) time.Duration {
	slices.Sort(all)
	return all[(len(all)-1)*of/100]
}
