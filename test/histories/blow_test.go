package histories

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// blow is what befalls a cluster while some histories happen. No program may be started
// meanwhile: a new process begins with closing the files that this one has open, and waits
// if their mount is stopped.
type blow struct {
	what    string
	victim  int // a mount, or -1
	gone    bool
	lasts   time.Duration
	strike  func()
	ready   sync.WaitGroup // until each history has come to the moment of the blow
	happens sync.Once
}

// newBlow prepares one of the kinds, in turn.
func newBlow(t *testing.T, c *cluster.Cluster, rnd *rand.Rand, turn int) *blow {
	// sessions end after 10 s
	b := &blow{victim: rnd.IntN(len(c.Mounts)), lasts: time.Duration(1+rnd.IntN(13)) * time.Second}
	b.ready.Add(atOnce)
	mount := fmt.Sprint("mount-", b.victim+1)
	stop := func(name string) {
		c.Signal(t, name, syscall.SIGSTOP)
		time.Sleep(b.lasts)
		c.Signal(t, name, syscall.SIGCONT)
	}
	switch turn % 5 {
	case 0:
		up := c.UpLater(t)
		b.what, b.gone, b.lasts = mount+" is killed", true, time.Second
		b.strike = func() {
			c.Kill(t, mount)
			up()
		}
	case 1:
		b.what = fmt.Sprint(mount, " is stopped for ", b.lasts)
		b.strike = func() {
			stop(mount)
			b.back(t, c)
		}
	case 2:
		b.lasts = max(b.lasts, 11*time.Second)
		b.what = fmt.Sprint(mount, " is cut off for ", b.lasts)
		b.strike = func() {
			join := c.Cut(t, mount)
			time.Sleep(b.lasts)
			join()
			b.back(t, c)
		}
	case 3:
		master, up := c.AwaitLeader(t), c.UpLater(t)
		b.what, b.victim, b.lasts = master+", which leads, is killed", -1, 3*time.Second
		b.strike = func() {
			c.Kill(t, master)
			up()
		}
	default:
		master := c.AwaitLeader(t)
		b.what, b.victim, b.lasts = master+", which leads, is stopped", -1, min(b.lasts, 5*time.Second)
		b.strike = func() { stop(master) }
	}
	return b
}

// back waits until the victim can change something again. Its session may still be ending.
func (b *blow) back(t *testing.T, c *cluster.Cluster) {
	dir := filepath.Join(c.Mounts[b.victim], "back")
	cluster.Wait(t, "the mount to be back", func() error { return errors.Join(os.Mkdir(dir, 0o700), os.Remove(dir)) })
	time.Sleep(time.Second)
}

// plan has a history go on for longer than the blow.
func (b *blow) plan(rnd *rand.Rand) *Plan {
	return &Plan{Rand: rnd, Calls: 25, Victim: b.victim,
		Pause: func(rnd *rand.Rand) {
			if rnd.IntN(3) == 0 {
				time.Sleep(time.Duration(rnd.Int64N(int64(b.lasts) / 6)))
			}
		},
		Strike: func() bool {
			b.ready.Done()
			b.ready.Wait()
			b.happens.Do(b.strike)
			return b.gone
		}}
}
