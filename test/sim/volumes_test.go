package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestSalvageInFullVolume loses a write while another mount uses up the volume's quota. The mount
// must save the bytes beyond the quota, and programs must get none of that room.
func TestSalvageInFullVolume(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		content := bytes.Repeat([]byte("lost"), 20_000)
		c := newCluster(t, disk, 1, 1, 1, 1)
		c.main = c.createVolume("small", 100_000)
		s := newSimulation(c, 1, 2)
		away, other := s.workers[0], s.workers[1]
		write := func(w *worker, name string) error {
			f, err := w.Open(name, true)
			must(t, err)
			_, err = f.WriteAt(content, 0)
			return err
		}
		must(t, write(away, "draft"))
		s.cutOff(away.ip)
		_, err := other.Look(".") // ends the session
		must(t, err)
		must(t, write(other, "filler"))
		must(t, other.mount.volume.Close(bg))
		s.endFaults(false)
		s.eventually("saved", func() error {
			found, err := away.Look(lostFound)
			for name, got := range found {
				if path.Base(name) == "draft" && bytes.Equal(got, content) {
					return nil
				}
			}
			return errors.Join(err, errors.New("lost+found lacks the file"))
		})
		if err := write(away, "more"); lcfs.KindOf(err) != lcfs.Quota {
			t.Errorf("a write beyond the quota: %v", err)
		}
		away.mount.kill(false)
		c.stop()
	})
}

// TestUpkeepOfVolumes has small chunks in three volumes, of which one has no mount that writes.
// The servers must code that volume's large chunk, and the other two must merge their small ones.
// In the end all three are destroyed, although a snapshot has their files.
func TestUpkeepOfVolumes(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, 1, 1, 4, 2)
		var volumes []*volume
		var all []*merging
		for i, name := range []string{"unmounted", "hr", "sales"} {
			c.main = c.createVolume(name, 0)
			s := newMerging(t, c)
			for range 3 {
				s.writeChunk("a", 1, codingLeast/2)
			}
			if volumes, all = append(volumes, c.main), append(all, s); i == 0 {
				s.writeChunk("a", 1, 2*codingLeast)
			} else {
				_, err := s.mountAt(fmt.Sprint("10.0.5.", i))
				must(t, err)
			}
		}
		must(t, c.callAdmin(func(ctx context.Context, a wire.AdminClient) error {
			_, err := a.Set(ctx, &wire.SetRequest{Values: map[string]string{"coding": "on", "coding-after": "0"}})
			return err
		}))
		time.Sleep(4 * time.Minute)
		for i, want := range []int{4, 1, 1} {
			if got := all[i].chunksAfter(0); len(got) != want {
				t.Errorf("volume %d has the chunks %v, want %d", i, got, want)
			}
		}
		if large := c.describeLargeChunks(); strings.Count(large, "parity") != 3 {
			t.Errorf("not each volume has a coded chunk:\n%s", large)
		}
		must(t, c.callAdmin(func(ctx context.Context, a wire.AdminClient) error {
			_, err := a.TakeSnapshot(ctx, &wire.TakeSnapshotRequest{Name: "kept"})
			return err
		}))
		for _, m := range c.mounts {
			m.kill(false)
		}
		for _, v := range volumes {
			must(t, c.destroyVolume(v))
		}
		all[0].awaitEmptyDisks()
		c.stop()
	})
}

// TestMixedUpVolumes gives a machine the certificate for a volume of the operator's, in which its
// key has a slot. Hostile masters would so get the machine's next files.
func TestMixedUpVolumes(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, 1, 1, 1, 1)
		own, trap := c.createVolume("hr", 0), c.createVolume("trap", 0)
		m, err := c.mountVolume(trap, "10.0.3.2")
		must(t, err)
		must(t, m.volume.AddSlot(bg, "victim", own.keys.Recipient(), own.keys.MemberKey()))
		must(t, m.volume.Close(bg))
		_, err = c.mountVolume(&volume{trap.client, own.keys}, "10.0.3.3")
		if lcfs.KindOf(err) != lcfs.Unauthenticated || !strings.Contains(err.Error(), own.keys.Volume.String()[:12]) {
			t.Errorf("the mount of the other volume gets: %v", err)
		}
		c.stop()
	})
}
