package projects

import (
	"fmt"
	"os"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// TestMountKilled kills a mount that holds room. The other mounts get that room.
func TestMountKilled(t *testing.T) {
	const quota = 3*mib + 9
	r := newRig(t)
	r.project("create", "p", "--quota", quota)
	r.shell(3, "mkdir p/dead")
	c := r.newCrew(3, ownDirs)
	f := r.open(3, "p/dead/file", os.O_WRONLY)
	r.Must(f.Sync())
	_, err := f.Write(r.random(1000))
	r.Must(err)
	r.Kill(t, "mount-4")
	f.Close() // fails, as the mount is gone
	defer r.Up(t)

	began := time.Now()
	c.fill()
	t.Logf("%d bytes are left after %v", quota-c.total.Load(), time.Since(began))
	dead, err := os.Stat(r.path(0, "p/dead/file"))
	r.Must(err)
	c.refill(quota - dead.Size())
	c.finish()
	r.wantCounted("p")
}

// TestTakeover kills the worker of a mount with much room left in the project, and with little.
func TestTakeover(t *testing.T) {
	const step = 2*mib + 13
	r := newRig(t)
	r.project("create", "p", "--quota", step)
	c := r.newCrew(4, mixed)
	for i, left := range []int64{step / 2, 200 * kib, 1} {
		quota := int64(i+1) * step
		r.project("set", "p", "--quota", quota)
		c.strikeAt, c.victim = quota-left, r.Worker(t, mountName(i))
		c.refill(quota)
	}
	c.finish()
	r.wantCounted("p")
}

// TestLeaderKilled kills the leader shortly before the project is full.
func TestLeaderKilled(t *testing.T) {
	const quota, old = 4*mib + 17, mib + 1
	r := newRig(t)
	cluster.Wait(t, "three masters to vote", func() error {
		s, err := r.Status()
		for _, m := range s.Masters {
			if !m.Votes {
				return fmt.Errorf("%s does not", m.ID)
			}
		}
		return err
	})
	r.project("create", "p", "--quota", quota)
	r.put(0, "p/old", old)
	c := r.newCrew(4, mixed)
	c.strikeAt, c.victim = quota-old-mib, r.Worker(t, r.Leader())
	defer r.Up(t)
	c.fillTo(quota - old)
	r.Must(os.Remove(r.path(1, "p/old")))
	t.Log("the writers continue after rm in", c.refill(quota))
	c.finish()
	r.wantCounted("p")
}
