package master

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/replicas"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// restartWithout restarts a server without the disk that has its replica of a chunk. giveBack
// restarts the server with all its disks, and without faults.
func (w *checkedCluster) restartWithout(i int, chunk uint64) (giveBack func()) {
	w.t.Helper()
	s, file := w.servers[i], w.files(i, chunk)[0]
	all := s.cfg.Disks
	w.stopServer(i)
	hasFile := func(dir string) bool { return strings.HasPrefix(file, dir+"/") }
	s.cfg.Disks = slices.DeleteFunc(slices.Clone(all), hasFile)
	w.start(i)
	return func() {
		w.stopServer(i)
		s.cfg.Disks, s.cfg.Fault = all, new(fault.Set)
		w.start(i)
	}
}

// TestReturnedReplicaIsLastCopy: a disk is away until its replica is rebuilt on another server, and
// trimmed from the chunk's row. The other replicas are then lost, and the disk returns.
func TestReturnedReplicaIsLastCopy(t *testing.T) { inVirtualTime(t, testReturnedReplicaIsLastCopy) }

func testReturnedReplicaIsLastCopy(t *testing.T) {
	w := newCodingCluster(t, 2)
	id := w.write(100_000, true)
	w.awaitHealthy(2)
	w.add(t.TempDir(), t.TempDir())
	w.servers[0].cfg.Fault.Fail("store.copy", 0, nil) // so the third server gets the new replica
	giveBack := w.restartWithout(0, id)
	isTrimmed := func() bool { row := w.row(id); return row.Replica("cs-0") == nil }
	harness.Await(t, "the missing replica to be trimmed", isTrimmed)
	w.awaitHealthy(2)

	w.servers[0].stop() // or repair would give it a row again
	w.restartWithout(1, id)
	w.restartWithout(2, id)
	harness.Await(t, "the loss", func() bool { return w.leader().replicas.Damaged() == 1 })
	if !isTrimmed() {
		t.Fatalf("the chunk has %+v", w.row(id).Replicas)
	}
	giveBack()
	w.awaitHealthy(2)
}

// TestReturnedReplicaGetsRedo: the power fails while only the masters have the bytes of a chunk.
// The server of its one replica starts without that disk, so repair gives the row a new epoch.
// After a long absence, repair must not sit out the pause that its failed copies have earned.
func TestReturnedReplicaGetsRedo(t *testing.T) {
	for _, away := range []time.Duration{2 * replicas.RepairDelay, 10 * time.Minute} {
		runCase(t, away.String(), func(t *testing.T) {
			w := codingCluster{newCheckedCluster(t, 1, 1)}
			w.redo = true
			id := w.write(10_000, false)
			before := w.row(id)
			giveBack := w.restartWithout(0, id)
			time.Sleep(away)
			row := w.row(id)
			if row.Synced == row.Length || row.Replicas[0].Epoch == before.Replicas[0].Epoch {
				t.Fatalf("the chunk has no redo, or its old epoch: %+v", row)
			}
			giveBack()
			w.awaitHealthy(1)
		})
	}
}

// TestTornReplicaGetsRedo is TestReturnedReplicaGetsRedo after a power cut that has kept the size
// of the replica's file, but not its bytes. The file may also have had bytes without a commit.
func TestTornReplicaGetsRedo(t *testing.T) {
	for _, uncommitted := range []int64{0, 5000} {
		runCase(t, fmt.Sprint(uncommitted), func(t *testing.T) {
			w := codingCluster{newCheckedCluster(t, 1, 1)}
			w.redo = true
			id := w.write(10_000, false)
			file := w.files(0, id)[0]
			giveBack := w.restartWithout(0, id)
			mustGet(0, os.Truncate(file, int64(w.row(id).Length)+uncommitted))
			time.Sleep(2 * replicas.RepairDelay)
			giveBack()
			w.awaitHealthy(1)
		})
	}
}

// TestManyReplicasGetRedo is TestReturnedReplicaGetsRedo with more replicas on the disk than a
// server may have orders.
func TestManyReplicasGetRedo(t *testing.T) { inVirtualTime(t, testManyReplicasGetRedo) }

func testManyReplicasGetRedo(t *testing.T) {
	w := codingCluster{newCheckedCluster(t, 1, 1)}
	w.redo = true
	for range 700 { // for two disks
		w.write(100, false)
	}
	giveBack := w.restartWithout(0, w.chunks[0])
	time.Sleep(12 * replicas.RepairDelay) // until all rows have new epochs
	giveBack()
	w.awaitHealthy(1)
}

// TestRemoveBesideMissingDisk: the only replica of a chunk may lie on a missing disk. A scrub says
// so, and the removal of the server needs force.
func TestRemoveBesideMissingDisk(t *testing.T) { inVirtualTime(t, testRemoveBesideMissingDisk) }

func testRemoveBesideMissingDisk(t *testing.T) {
	w := codingCluster{newCheckedCluster(t, 1, 1)}
	id := w.write(100_000, true)
	w.awaitHealthy(1)
	dir := filepath.Dir(filepath.Dir(filepath.Dir(w.files(0, id)[0])))
	w.stopServer(0)
	if err := os.Rename(dir, dir+"-away"); err != nil {
		t.Fatal(err)
	}
	w.servers[0].cfg.DiskWait = 0
	w.start(0)
	harness.Await(t, "the loss", func() bool { return w.leader().replicas.Damaged() == 1 })
	var scrubbed *wire.ScrubProgress
	err := w.leader().replicas.Scrub(t.Context(), func(p *wire.ScrubProgress) error { scrubbed = p; return nil })
	if err != nil || scrubbed.Damaged != 1 {
		t.Errorf("a scrub finds %v, %v", scrubbed, err)
	}
	if _, err := w.leader().admin.Remove(t.Context(), "cs-0", false); lcfs.KindOf(err) != lcfs.Invalid {
		t.Fatalf("without force: %v", err)
	} else if !strings.Contains(err.Error(), "1 chunk cannot be read") {
		t.Errorf("the leader cannot know whose disk has the chunk, but says: %v", err)
	}
	w.stopServer(0)
	w.servers[0].cfg.Disks = slices.DeleteFunc(w.servers[0].cfg.Disks, func(d string) bool { return d == dir })
	w.start(0)
	harness.Await(t, "the server without that disk", func() bool {
		u := w.leader().servers.ListServers()["cs-0"].Usage
		return u != nil && chunkservers.FailedDisks(u) == 0
	})
	if _, err := w.leader().admin.Remove(t.Context(), "cs-0", false); lcfs.KindOf(err) != lcfs.Invalid {
		t.Fatalf("without force, after the disk has left the settings: %v", err)
	}
	if r, err := w.leader().admin.Remove(t.Context(), "cs-0", true); err != nil || r.Lost != 1 {
		t.Errorf("with force: %v, %v", r, err)
	}
}

// TestOpenChunkOnFailedDisk: a disk fails under a chunk that an idle mount has open. Repair does
// not wait for the mount, even if no master leads at the time of the failure.
func TestOpenChunkOnFailedDisk(t *testing.T) {
	for _, leader := range []string{"same leader", "next leader"} {
		runCase(t, leader, func(t *testing.T) {
			w := codingCluster{newCheckedCluster(t, 2, 2)}
			id := w.write(100_000, false)
			dir := filepath.Dir(filepath.Dir(filepath.Dir(w.files(0, id)[0])))
			cfg := w.m.cfg
			cfg.Listen = w.m.Addr()
			if leader == "next leader" {
				w.stop()
			}
			if err := os.Rename(dir, dir+"-away"); err != nil {
				t.Fatal(err)
			}
			if leader == "next leader" {
				time.Sleep(10 * time.Second)
				w.m, w.stop = start(t, cfg)
			}
			time.Sleep(45 * time.Second)
			if len(w.glob(w.servers[0], "chunks/*/*.chunk")) == 0 {
				t.Errorf("the server's other disk has no replica: %+v", w.row(id))
			}
		})
	}
}
