package coding

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/heal"
)

// A blow hits a chunkserver or the leader. undo is what the operator does about it.
type blow struct {
	name   string
	leader bool
	strike func(r *rig, server string) (undo func())
}

var blows = []blow{
	{"a server is killed", false, killChunkserver}, {"a disk fills", false, fillDisk},
	{"a disk fails", false, failDisk}, {"the leader is killed", true, killLeader},
}

// TestMoments converts chunks to shards and back, and strikes a blow at a random step of each
// conversion. A program reads all the time. The files are whole before the operator does anything,
// and the conversion ends afterwards.
func TestMoments(t *testing.T) {
	r := newRig(t, cluster.Config{Masters: 3, Chunkservers: 4, Replicas: 2})
	r.keepReading()
	r.lcfs(0, "set", "coding-after=0s")
	chunks := len(r.forms())
	for range int(harness.EnvNumber(t, "LCFS_TEST_MOMENTS", 1)) {
		for turn, i := range r.Rand.Perm(len(blows)) {
			if blows[i].leader {
				r.Votes(2)
			}
			// A chunk gains three shards and loses two whole replicas, or the other way round.
			if steps := r.Rand.IntN(5 * chunks); turn%2 == 0 {
				r.convert("coding=on", form{shards: 3}, blows[i], steps)
			} else {
				r.convert("coding=off", form{whole: 2}, blows[i], steps)
			}
		}
	}
	r.ReadAll()
}

// convert changes a setting, strikes after some steps, and waits for the form.
func (r *rig) convert(setting string, want form, b blow, steps int) {
	r.Helper()
	before, leader := r.replicas(), r.Leader()
	r.lcfs(0, "set", setting)
	server := r.awaitSteps(before, want, steps)
	if b.leader {
		server = leader
	}
	time.Sleep(time.Duration(r.Rand.IntN(20)) * time.Millisecond) // into the next step
	undo := b.strike(r, server)
	r.Logf("%s: %s after step %d, at %s; the chunks have %+v", setting, b.name, steps, server, r.forms())
	r.checkFiles(1)
	undo()
	r.awaitHealth()
	r.awaitForm(want)
	r.Sound()
}

// awaitSteps waits until so many replicas have appeared or gone, or all chunks have the form. It
// returns a server: half of the time one that has changed last.
func (r *rig) awaitSteps(before []replica, want form, steps int) (server string) {
	r.Helper()
	server = heal.Server(r.Rand.IntN(4))
	follow := r.Rand.IntN(2) == 0
	for end := time.Now().Add(3 * time.Minute); steps > 0 && r.lacksForm(want) != nil; {
		time.Sleep(10 * time.Millisecond)
		now := r.replicas()
		for _, p := range slices.Concat(before, now) {
			if slices.Contains(before, p) != slices.Contains(now, p) {
				if steps--; follow {
					server = p.server
				}
			}
		}
		if before = now; time.Now().After(end) {
			r.Fatalf("the conversion stands still: %v", r.lacksForm(want))
		}
	}
	return server
}

func killChunkserver(r *rig, server string) (undo func()) {
	r.Kill(r, server)
	return func() { r.Up(r) }
}

func killLeader(r *rig, leader string) (undo func()) {
	r.Kill(r, leader)
	return func() {
		r.Leader()
		r.Up(r)
	}
}

// fillDisk shrinks a filesystem to its content, which is quicker than writing to it. The disk stays
// full until the leader knows that.
func fillDisk(r *rig, server string) (undo func()) {
	resize := func(size string) error {
		return syscall.Mount("", r.disk(server), "", syscall.MS_REMOUNT, "size="+size)
	}
	cluster.Wait(r, "the disk to be full", func() error {
		var df syscall.Statfs_t
		return errors.Join(syscall.Statfs(r.disk(server), &df), resize(fmt.Sprint(int64(df.Blocks-df.Bfree)*df.Frsize)))
	})
	return func() {
		r.awaitServer(server, "a full disk", func(s status.Chunkserver) bool { return s.Capacity < 1<<29 })
		r.Must(resize(diskSize))
	}
}

// failDisk hides a disk behind an empty, read-only filesystem. The other servers make up for it
// before it comes back.
func failDisk(r *rig, server string) (undo func()) {
	r.Must(syscall.Mount("tmpfs", r.disk(server), "tmpfs", syscall.MS_RDONLY, "size=1m"))
	hidden := true
	show := func() {
		if hidden {
			hidden = false
			r.Must(syscall.Unmount(r.disk(server), syscall.MNT_DETACH))
		}
	}
	r.Cleanup(show)
	return func() {
		r.awaitServer(server, "a failed disk", func(s status.Chunkserver) bool { return s.FailedDisks > 0 })
		r.Whole()
		r.Kill(r, server)
		show()
		r.Up(r)
	}
}

func (r *rig) awaitServer(server, what string, good func(status.Chunkserver) bool) {
	r.Helper()
	r.AwaitStatus(what, func(all *status.Cluster) bool {
		return slices.ContainsFunc(all.Chunkservers, func(s status.Chunkserver) bool {
			return string(s.ID) == server && good(s)
		})
	})
}
