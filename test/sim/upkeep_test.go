package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestUpkeepSparesSleeper has a mount sleep with a pending change, while the cluster wants to seal
// old files in its directory again. The mount keeps its session, and the upkeep follows when it is
// back. The upkeep begins before the leader has missed the mount.
func TestUpkeepSparesSleeper(t *testing.T) {
	for _, upkeep := range []string{"compact", "merge", "rotate"} {
		t.Run(upkeep, func(t *testing.T) {
			disk := newDisk(t)
			harness.RunInVirtualTime(t, func(t *testing.T) {
				spareSleeper(t, newMerging(t, newCluster(t, disk, 1, 1, 4, 2)), upkeep)
			})
		})
	}
}

// writeMixedChunk writes a chunk with one file of the directory own, and some of the directory
// garbage.
func (s *merging) writeMixedChunk(garbage int) {
	m, err := s.mountAt("10.0.3.9")
	must(s.T, err)
	must(s.T, errors.Join(m.Mkdir("own"), m.Mkdir("garbage")))
	names := []string{"own/old"}
	for i := range garbage {
		names = append(names, fmt.Sprint("garbage/", i))
	}
	for _, name := range names {
		f, err := m.Open(name, true)
		must(s.T, err)
		_, err = f.WriteAt(make([]byte, 300_000), 0)
		must(s.T, errors.Join(err, f.Close()))
	}
	must(s.T, m.volume.Close(bg))
}

func spareSleeper(t *testing.T, s *merging, upkeep string) {
	const garbage = 6 // files
	here, err := s.mountAt("10.0.3.2")
	must(t, err)
	away, err := s.mountAt("10.0.3.3")
	must(t, err)
	if upkeep == "compact" {
		s.writeMixedChunk(garbage)
	} else {
		s.writeChunk("own", 1, codingLeast*6/10)
		s.writeChunk("own", 1, codingLeast*6/10)
	}
	before := s.chunksAfter(20 * time.Second)
	for i := range 3 { // so that it gets the lease
		must(t, away.Mkdir(fmt.Sprint("own/dir", i)))
	}
	f, err := away.Open("own/file", true)
	must(t, err)
	_, err = f.WriteAt([]byte("pending"), 0)
	must(t, err)
	s.cutOff(away.ip)
	done := func() bool {
		return !slices.ContainsFunc(s.chunksAfter(0), func(id lcfs.ChunkID) bool { return slices.Contains(before, id) })
	}
	switch upkeep {
	case "compact":
		for i := range garbage {
			must(t, here.Remove(fmt.Sprint("garbage/", i)))
		}
	case "merge":
		must(t, s.callAdmin(func(ctx context.Context, a wire.AdminClient) error {
			_, err := a.Set(ctx, &wire.SetRequest{Values: map[string]string{"coding": "on", "coding-after": "0"}})
			return err
		}))
	case "rotate":
		must(t, here.volume.Rotate(bg))
		done = func() bool {
			newest, oldest := here.volume.Keyring().Epochs()
			return newest == oldest
		}
	}
	time.Sleep(150 * time.Second) // the first request may go to the sleeper
	s.net.EndCuts()
	must(t, f.Sync())
	must(t, f.Close())
	if text, err := here.Read("own/file"); err != nil || string(text) != "pending" {
		t.Errorf("the pending bytes are %q, %v", text, err)
	}
	for back := time.Now(); !done(); time.Sleep(10 * time.Second) {
		if time.Since(back) > 10*time.Minute {
			t.Fatal("the upkeep does not go on when the mount is back")
		}
	}
	for _, m := range []*mount{here, away, s.reader} {
		must(t, m.volume.Close(bg))
	}
	s.stop()
}
