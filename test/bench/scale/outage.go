package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// outage is what a kill of the leader was like. All times are since then.
type outage struct {
	elected time.Duration   // the next one leads
	mounts  []time.Duration // each mount works
	servers []time.Duration // each chunkserver takes orders
	// processor time until then: of the new leader, the players, and everybody on this machine
	leader, players, all time.Duration
}

func (o *outage) String() string {
	return fmt.Sprintf("leader killed: the next leads after %.2f s; mounts work after %.2f s (median) to "+
		"%.2f s (last); chunkservers take orders after %.2f s to %.2f s; processor time %.1f s of the new leader, "+
		"%.1f s of the players, %.1f s of all that runs here",
		o.elected.Seconds(), percentile(o.mounts, 50).Seconds(), percentile(o.mounts, 100).Seconds(),
		percentile(o.servers, 50).Seconds(), percentile(o.servers, 100).Seconds(),
		o.leader.Seconds(), o.players.Seconds(), o.all.Seconds())
}

// leader returns the master that was elected last.
func (w *world) leader() (leader *masterProcess) {
	var since time.Time
	for _, m := range w.masters {
		if at, err := m.timesLogged("msg=leading", since); err == nil && len(at) > 0 {
			leader, since = m, at[len(at)-1]
		}
	}
	return leader
}

// killLeader kills it, has all mounts work, and starts the master again once all do.
func (w *world) killLeader(ctx context.Context) (*outage, error) {
	old := w.leader()
	if old == nil {
		return nil, errors.New("nobody leads")
	}
	began := time.Now()
	spent := map[*masterProcess]time.Duration{}
	for _, m := range w.masters {
		spent[m] = cpuTimeOf(m.cmd)
	}
	players, all := ownCPUTime()+cpuTimeOf(w.playing), machineCPUTime()
	killProcess(old.cmd)
	w.startProfiles("outage", old)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	o := &outage{mounts: make([]time.Duration, len(w.mounts))}
	failed := make(chan error, len(w.mounts))
	for i, m := range w.mounts {
		go func() {
			err := m.createAndSyncFile(ctx)
			o.mounts[i] = time.Since(began)
			failed <- err
		}()
	}
	for range w.mounts {
		if err := <-failed; err != nil {
			return nil, err
		}
	}
	next := w.leader()
	if err := pollUntil(func() bool {
		if next == nil {
			next = w.leader()
			return false
		}
		o.servers = nil
		at, err := next.timesLogged("chunkserver takes orders", began)
		for _, t := range at {
			o.servers = append(o.servers, t.Sub(began))
		}
		return err == nil && len(at) >= w.servers
	}); err != nil {
		return nil, fmt.Errorf("%d of %d chunkservers take orders: %w", len(o.servers), w.servers, err)
	}
	o.leader, o.all = cpuTimeOf(next.cmd)-spent[next], machineCPUTime()-all
	o.players = ownCPUTime() + cpuTimeOf(w.playing) - players
	if at, err := next.timesLogged("msg=leading", began); err == nil && len(at) > 0 {
		o.elected = at[0].Sub(began)
	}
	return o, old.start()
}

// printIdleCost prints what the leader needs while nobody does anything, and reports whether the
// machine had time to spare. It fails if the mounts probe so often that a large run would not end.
func (w *world) printIdleCost(rest time.Duration) (calm bool, err error) {
	const mostPerSecond, heartbeats = 400, 3 // a heartbeat starts the probes of up to 3 s
	m := w.leader()
	if m == nil {
		return false, errors.New("nobody leads")
	}
	before, own, all, began := cpuTimeOf(m.cmd), ownCPUTime(), machineCPUTime(), time.Now()
	w.probes.Store(0)
	time.Sleep(rest)
	probes, seconds := float64(w.probes.Load()), time.Since(began).Seconds()
	share := func(d time.Duration) float64 { return 100 * float64(d) / float64(time.Since(began)) }
	busy := share(machineCPUTime() - all)
	fmt.Printf("idle: the leader takes %.1f %% of a core and %d MiB, the mounts %.1f %%, all that runs here %.1f %%; "+
		"%.0f probes a second\n",
		share(cpuTimeOf(m.cmd)-before), m.privateMemory()>>20, share(ownCPUTime()-own), busy, probes/seconds)
	if probes > mostPerSecond*(seconds+heartbeats)+float64(len(w.mounts)) {
		return false, errors.New("the idle mounts probe too often")
	}
	return busy < 85*float64(runtime.NumCPU()), nil
}

// cpuTimeOf returns the time that the process has used of it.
func cpuTimeOf(cmd *exec.Cmd) time.Duration {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	if len(fields) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(fields[11])
	system, _ := strconv.Atoi(fields[12])
	return time.Duration(user+system) * 10 * time.Millisecond // USER_HZ is 100
}

func ownCPUTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// machineCPUTime returns how long this machine's processors have worked.
func machineCPUTime() (sum time.Duration) {
	text, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(text), "\n")
	for i, field := range strings.Fields(line) {
		if n, err := strconv.Atoi(field); err == nil && i != 4 && i != 5 && i < 8 { // idle, and waiting for disks
			sum += time.Duration(n) * 10 * time.Millisecond
		}
	}
	return sum
}

// privateMemory returns what the process has of its own, in bytes.
func (m *masterProcess) privateMemory() int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.cmd.Process.Pid))
	_, rest, _ := strings.Cut(string(text), "RssAnon:")
	if fields := strings.Fields(rest); len(fields) > 0 {
		kib, _ := strconv.Atoi(fields[0])
		return kib << 10
	}
	return 0
}

// startProfiles has all but one master and the players write what they do from now on, if that is
// wanted.
func (w *world) startProfiles(when string, but *masterProcess) {
	if w.profiles == "" {
		return
	}
	for _, m := range w.masters {
		if m != but {
			w.running.Go(func() { m.writeCPUProfile(filepath.Join(w.profiles, when+"-"+string(m.config.ID))) })
		}
	}
	if f, err := os.Create(filepath.Join(w.profiles, when+"-players-heap")); err == nil {
		_ = pprof.WriteHeapProfile(f) // go tool pprof reports a bad one
		f.Close()
	}
	f, err := os.Create(filepath.Join(w.profiles, when+"-players"))
	if err == nil && pprof.StartCPUProfile(f) == nil {
		time.AfterFunc(profileTime, func() {
			pprof.StopCPUProfile()
			f.Close()
		})
	}
}

// writeCPUProfile writes what the process does in the next seconds to a file, for go tool pprof.
func (m *masterProcess) writeCPUProfile(name string) {
	reply, err := http.Get(fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", m.config.HTTP, profileTime.Seconds()))
	if err != nil {
		return
	}
	defer reply.Body.Close()
	if f, err := os.Create(name); err == nil {
		_, _ = io.Copy(f, reply.Body)
		f.Close()
	}
}
