package projects

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// TestSilentMounts kills one mount and stops another while both hold room. The other mounts get
// that room. The stopped mount reports the loss of its bytes when it is back.
func TestSilentMounts(t *testing.T) {
	const quota = 3*mib + 9
	r := newRig(t)
	r.project("create", "p", "--quota", quota)
	r.shell(2, "mkdir p/stopped")
	r.shell(3, "mkdir p/killed")
	c, content := r.newCrew(2, ownDirs), r.random(1000)
	stopped, killed := r.open(2, "p/stopped/file", os.O_WRONLY), r.open(3, "p/killed/file", os.O_WRONLY)
	for _, f := range []*os.File{stopped, killed} {
		r.Must(f.Sync())
		_, err := f.Write(content)
		r.Must(err)
	}
	r.Kill(t, "mount-4")
	killed.Close() // fails, as the mount is gone
	defer r.Up(t)

	c.fillBeside("mount-3", quota-2*int64(len(content)))
	// On a slow machine, a mount may have committed its bytes before the signal.
	left := int64(quota)
	if err := errors.Join(stopped.Sync(), stopped.Close()); err == nil {
		left -= int64(len(content))
	} else {
		r.wantErr("fsync in the mount that was stopped", err, unix.EDQUOT)
	}
	info, err := os.Stat(r.path(0, "p/killed/file"))
	r.Must(err)
	c.refill(left - info.Size())
	c.finish()
	r.wantCounted("p")
}

// fillBeside stops a mount until the writers have reached a total. They have to wait for that
// mount's room, and may get EDQUOT earlier only after 15 s.
func (c *crew) fillBeside(mount string, total int64) {
	c.Signal(c, mount, unix.SIGSTOP)
	defer c.Signal(c, mount, unix.SIGCONT)
	began := time.Now()
	cluster.Wait(c, "the room of the silent mounts", func() error {
		if c.fill(); c.total.Load() >= total {
			return nil
		}
		if time.Since(began) < 15*time.Second {
			c.Fatalf("the writers have got EDQUOT at %d bytes, after %v", c.total.Load(), time.Since(began))
		}
		return fmt.Errorf("%d bytes were accepted", c.total.Load())
	})
	c.Log("the writers have the room of the silent mounts after", time.Since(began))
}

// TestTakeover kills the worker of a mount with much room left in the project, and with little.
func TestTakeover(t *testing.T) {
	const step = 2*mib + 13
	r := newRig(t)
	r.project("create", "p", "--quota", step)
	c := r.newCrew(4, mixedLayout)
	for i, left := range []int64{step / 2, 200 * kib, 1} {
		quota := int64(i+1) * step
		r.project("set", "p", "--quota", quota)
		c.strikeAt, c.victim = quota-left, r.Worker(t, mountName(i))
		c.refill(quota)
	}
	c.finish()
	r.wantCounted("p")
}

// TestShortAppend kills the worker when the masters have answered its commit of an append that
// fits only in part. The program gets the short count, and the file gets the bytes once.
func TestShortAppend(t *testing.T) {
	const quota = 200
	r := newRigIn(t, cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Faults: true}))
	r.project("create", "p", "--quota", quota)
	r.put(0, "p/log", 0)
	r.open(1, "p/log", os.O_RDONLY) // so that no mount gets a write lease
	log, line := r.open(0, "p/log", os.O_WRONLY|os.O_APPEND), r.random(quota+300)
	r.Arm(t, "journal.answered")
	if n, err := unix.Write(int(log.Fd()), line); n != quota {
		t.Errorf("the append returns %d, %v", n, err)
	}
	r.Victim(t, "journal.answered")
	r.Must(log.Close())
	r.wantContent("p/log", line[:quota])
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
	c := r.newCrew(4, mixedLayout)
	c.strikeAt, c.victim = quota-old-mib, r.Worker(t, r.Leader())
	defer r.Up(t)
	c.fillTo(quota - old)
	r.Must(os.Remove(r.path(1, "p/old")))
	t.Log("the writers continue after rm in", c.refill(quota))
	c.finish()
	r.wantCounted("p")
}
