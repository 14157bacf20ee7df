package idle

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

func TestFirstCallSeesChanges(t *testing.T) {
	runCluster(t, func(c *cluster) {
		laptop, colleague := c.mount(), c.mount()
		c.net.Delay(laptop.ip, 10*time.Millisecond)
		c.write(laptop, "old")
		c.expectFile(laptop, "old")
		time.Sleep(settleTime)
		c.expectState(laptop, "resting")
		c.must(colleague.Remove("old"))
		c.write(colleague, "new")
		c.expectState(laptop, "resting")
		c.expectWithin(time.Second, "the first call", func() { c.expectFile(laptop, "new") })
		if _, err := laptop.Stat("old"); !errors.Is(err, os.ErrNotExist) {
			c.Errorf("the removed file gives %v", err)
		}
		c.expectState(laptop, "live")
	})
}

// TestSwitchedOff lets a laptop with the volume lease rest, and then switches it off.
func TestSwitchedOff(t *testing.T) {
	runCluster(t, func(c *cluster) {
		laptop := c.mount()
		c.write(laptop, "a")
		time.Sleep(settleTime)
		session := c.findMount(laptop).ID
		c.cutOff(laptop)
		var colleague *mount
		c.expectWithin(time.Second, "a colleague's work", func() {
			colleague = c.mount()
			c.expectFile(colleague, "a")
			c.write(colleague, "b")
		})
		c.expectWithin(time.Second, "a snapshot", func() { c.takeWholeSnapshot("first") })
		c.stopMaster()
		c.startMaster()
		c.expectWithin(5*time.Second, "work under the next leader", func() { c.write(c.mount(), "c") })
		time.Sleep(30 * time.Minute)
		c.expectState(laptop, status.Away)
		c.net.EndCuts()
		c.expectWithin(time.Second, "the first call", func() { c.expectFile(laptop, "c") })
		if now := c.findMount(laptop).ID; now != session {
			c.Errorf("the session %s has become %s", session, now)
		}
	})
}

// takeWholeSnapshot fails if the snapshot may lack the changes of a mount.
func (c *cluster) takeWholeSnapshot(name string) {
	c.callAdmin(func(a wire.AdminClient) error {
		reply, err := a.TakeSnapshot(bg, &wire.TakeSnapshotRequest{Name: name})
		if len(reply.GetWithout()) > 0 {
			c.Errorf("the snapshot lacks %v", reply.Without)
		}
		return err
	})
}

// TestOffForTheNight has a mount that has never sent a command, so only its hello can say that the
// masters have ended its session.
func TestOffForTheNight(t *testing.T) {
	runCluster(t, func(c *cluster) {
		colleague := c.mount()
		c.write(colleague, "a")
		laptop := c.mount(func(cfg *fs.Config) { cfg.ReadOnly = true })
		time.Sleep(settleTime)
		session, connected := c.findMount(laptop).ID, c.findMount(colleague).ID
		c.cutOff(laptop)
		time.Sleep(75 * time.Minute)
		c.expectState(laptop, "")
		if now := c.findMount(colleague).ID; now != connected {
			c.Errorf("the connected session %s has become %q", connected, now)
		}
		c.net.EndCuts()
		c.expectWithin(time.Second, "the first call", func() { c.expectFile(laptop, "a") })
		if c.findMount(laptop).ID == session {
			c.Error("the ended session goes on")
		}
	})
}

func TestWaitingProgramGoesOn(t *testing.T) {
	runCluster(t, func(c *cluster) {
		m := c.mount()
		c.write(m, "a")
		time.Sleep(settleTime)
		c.cutOff(m)
		time.Sleep(settleTime)
		const outage = 5*time.Minute + 17*time.Second
		time.AfterFunc(outage, c.net.EndCuts)
		c.expectWithin(outage+2*time.Second, "a call in an outage", func() { c.expectFile(m, "a") })
	})
}

func TestPromisesKeepMountAwake(t *testing.T) {
	runCluster(t, func(c *cluster) {
		writer, locker := c.mount(), c.mount()
		file, err := writer.Create("a")
		c.must(err)
		files := locker.volume.Files()
		attr, err := files.Lookup(bg, lcfs.RootIno, "a")
		c.must(err)
		lock := locks.Lock{Ino: attr.Ino, Range: lcfs.Range{Len: 1}}
		c.must(files.Lock(bg, lock, false))
		time.Sleep(2 * settleTime)
		c.expectState(writer, "live")
		c.expectState(locker, "live")
		c.must(errors.Join(file.Close(), files.Unlock(bg, lock)))
		time.Sleep(settleTime)
		c.expectState(writer, "resting")
		c.expectState(locker, "resting")
	})
}

// TestUnsentChangesLeaveAtOnce cuts a mount off before its change has left.
func TestUnsentChangesLeaveAtOnce(t *testing.T) {
	runCluster(t, func(c *cluster) {
		m := c.mount()
		c.write(m, "a")
		c.cutOff(m)
		c.must(m.Mkdir("unsent", 0o755))
		time.Sleep(5*time.Minute + 17*time.Second)
		c.net.EndCuts()
		time.Sleep(2 * time.Second)
		c.cutOff(m)
		_, err := c.mount().Stat("unsent")
		c.must(err)
	})
}

func TestOpenFileOutlivesRemoval(t *testing.T) {
	runCluster(t, func(c *cluster) {
		laptop := c.mount()
		c.write(laptop, "a")
		file, err := laptop.Open("a")
		c.must(err)
		time.Sleep(settleTime)
		c.expectState(laptop, "resting")
		c.cutOff(laptop)
		c.stopMaster()
		c.startMaster()
		c.must(c.mount().Remove("a"))
		time.Sleep(5 * time.Minute)
		c.net.EndCuts()
		if got, err := io.ReadAll(file); err != nil || string(got) != "a" {
			c.Errorf("the open file has %q, %v", got, err)
		}
	})
}

// TestKeyRemoval also needs the resting mounts for the renewal that follows.
func TestKeyRemoval(t *testing.T) {
	runCluster(t, func(c *cluster) {
		owner, other := c.mount(), c.mount()
		key, err := keys.NewIdentity()
		c.must(err)
		key.Volume = owner.volume.ID()
		c.must(owner.volume.AddSlot(bg, "guest", key.Recipient(), key.MemberKey()))
		guest := c.mount(func(cfg *fs.Config) { cfg.Keys = key })
		c.write(guest, "a")
		time.Sleep(settleTime)
		c.expectState(guest, "resting")
		c.must(owner.volume.Rotate(bg, key.Recipient()))
		time.Sleep(time.Second)
		c.expectState(guest, "")
		if _, err := guest.ReadFile("a"); err == nil {
			c.Error("the removed key reads a file")
		}
		time.Sleep(settleTime)
		if newest, oldest := other.volume.Keyring().Epochs(); newest != oldest || newest == 0 {
			c.Errorf("the keyring has the epochs %d to %d", oldest, newest)
		}
		c.expectFile(other, "a")
	})
}

func TestReplaceAuthority(t *testing.T) {
	runCluster(t, func(c *cluster) {
		m := c.mount()
		c.write(m, "a")
		time.Sleep(settleTime)
		c.expectWithin(5*time.Minute, "the replacement", func() { c.callAdmin(c.replaceAuthority) })
		c.expectFile(m, "a")
	})
}

func (c *cluster) replaceAuthority(a wire.AdminClient) error {
	stream, err := a.ReplaceAuthority(bg, &wire.ReplaceAuthorityRequest{})
	for err == nil {
		var progress *wire.ReplaceAuthorityProgress
		if progress, err = stream.Recv(); progress.GetDone() {
			break
		}
	}
	return err
}

// TestWorkDuringLocalRest checks the snapshot of the last changed minute, the hourly snapshot, and
// an erasure.
func TestWorkDuringLocalRest(t *testing.T) {
	runLocal(t, func(c *cluster, m *mount) {
		c.write(m, "kept")
		time.Sleep(settleTime)
		c.write(m, "last")
		changed := time.Now()
		time.Sleep(settleTime)
		c.expectSnapshotBetween(m, changed, changed.Add(time.Minute))
		c.must(m.WriteFile("large", make([]byte, 1<<20), 0o644))
		c.must(m.volume.Sync(bg))
		chunks := c.countChunks()
		c.must(m.Remove("large"))
		hour := time.Now().Truncate(time.Hour).Add(time.Hour)
		time.Sleep(time.Until(hour.Add(time.Second)))
		if now := c.countChunks(); now >= chunks {
			c.Errorf("%d of %d chunks are left", now, chunks)
		}
		c.expectSnapshotBetween(m, hour, hour.Add(time.Second))
	})
}

func (c *cluster) expectSnapshotBetween(m *mount, from, to time.Time) {
	c.Helper()
	all, err := m.volume.History(bg)
	c.must(err)
	if !slices.ContainsFunc(all, func(s fs.SnapshotInfo) bool { return !s.Taken.Before(from) && !s.Taken.After(to) }) {
		c.Errorf("no snapshot is from between %v and %v: %v", from, to, all)
	}
}

func (c *cluster) countChunks() (n int) {
	for path := range c.hashFiles() {
		if strings.HasSuffix(path, ".chunk") {
			n++
		}
	}
	return n
}
