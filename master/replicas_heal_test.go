package master

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/master/internal/mounts"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestRestartedServers: a server that returns soon causes no copy. A server that returns after its
// chunks were repaired brings surplus replicas, which the leader erases.
func TestRestartedServers(t *testing.T) { inVirtualTime(t, testRestartedServers) }

func testRestartedServers(t *testing.T) {
	w := newCheckedCluster(t, 3, 2)
	for i := range 6 {
		w.write(200_000, i%2 == 0)
	}
	w.stopServer(0)
	w.start(0) // which closes what is open there
	for _, id := range w.chunks {
		w.mount.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: id}}})
	}
	w.awaitHealthy(2)
	if n := w.m.self.Copied.Load(); n != 0 {
		t.Errorf("%d bytes copied in vain", n)
	}
	w.stopServer(1)
	harness.Await(t, "copies of what was lost", func() bool {
		for _, row := range w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks {
			good := 0
			for _, r := range row.Replicas {
				if r.State == uint32(state.ReplicaGood) && r.Server != "cs-1" {
					good++
				}
			}
			if good < 2 {
				return false
			}
		}
		return true
	})
	w.start(1)
	w.awaitHealthy(2)
}

// TestDamageIsRepaired damages files in every way, each time all replicas of the
// chunk, and has readers notice.
func TestDamageIsRepaired(t *testing.T) { inVirtualTime(t, testDamageIsRepaired) }

func testDamageIsRepaired(t *testing.T) {
	w := newCheckedCluster(t, 3, 3)
	leaf := func(i, n int) int { return (i + n) * lcfs.LeafSize }
	damage := []func(i int, files []string){
		func(i int, files []string) {
			w.change(files[0], func(b []byte) []byte {
				b[leaf(i, 0)+5]++
				return b
			})
		},
		func(i int, files []string) { // zeroed but for a part
			w.change(files[0], func(b []byte) []byte {
				part := b[leaf(i, 0):min(len(b), leaf(i, 1))]
				out := make([]byte, len(b))
				copy(out[leaf(i, 0):], part)
				return out
			})
		},
		func(i int, files []string) {
			if i > 0 {
				w.change(files[0], func(b []byte) []byte { return b[:leaf(i, 0)] })
			}
		},
		func(i int, files []string) {
			if i > 0 {
				if err := os.Remove(files[i-1]); err != nil {
					t.Fatal(err)
				}
			}
		},
	}
	for range damage {
		w.write(3*lcfs.LeafSize-1000, true)
	}
	w.awaitHealthy(3)
	for n, id := range w.chunks {
		for i := range w.servers {
			damage[n](i, w.files(i, id))
		}
	}
	for _, row := range w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks {
		dst := make([]byte, row.Length)
		_ = w.data.Read(t.Context(), row, 0, dst, func(b []byte) error {
			if chunkRootOf(b, nil) != lcfs.Hash(row.Root) {
				return lcfs.E("open", lcfs.Corrupt, nil)
			}
			return nil
		})
	}
	w.awaitHealthy(3)
}

// TestScrub: damage is found although nobody reads.
func TestScrub(t *testing.T) { inVirtualTime(t, testScrub) }

func testScrub(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	id := w.write(100_000, true)
	w.awaitHealthy(2)
	w.stopServer(0)
	w.change(w.files(0, id)[0], func(b []byte) []byte {
		b[70_000]++
		return b
	})
	w.servers[0].cfg.ScrubPeriod = 100 * time.Millisecond
	w.start(0)
	harness.Await(t, "the scrub to find the damage, and its repair", func() bool { return w.m.self.Copied.Load() > 0 })
	w.awaitHealthy(2)

	scrub := func() (last *wire.ScrubProgress) {
		err := w.m.leading.Load().replicas.Scrub(t.Context(), func(p *wire.ScrubProgress) error {
			last = p
			return nil
		})
		if err != nil || !last.GetDone() || last.Total != 2 || last.Read != 2 {
			t.Errorf("scrub: %v, %v", last, err)
		}
		return last
	}
	if p := scrub(); p.Damaged != 0 || p.Bytes < 200_000 {
		t.Errorf("of what is right: %v", p)
	}
	w.change(w.files(1, id)[0], func(b []byte) []byte { return b[:70_000] })
	if p := scrub(); p.Damaged != 1 || p.Unreachable != 0 {
		t.Errorf("on demand: %v", p)
	}
	w.awaitHealthy(2)
}

// TestLyingDisk: a server that comes back without a replica that it had synced has all others read,
// though they were read before.
func TestLyingDisk(t *testing.T) { inVirtualTime(t, testLyingDisk) }

func testLyingDisk(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	lost, changed := w.write(100_000, true), w.write(100_000, true)
	w.awaitHealthy(2) // which reads them
	w.stopServer(0)
	w.change(w.files(0, changed)[0], func(b []byte) []byte {
		b[70_000]++
		return b
	})
	w.servers[0].cfg.ReadBack = 100 * time.Millisecond
	for _, path := range w.files(0, lost) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	w.start(0)
	harness.Await(t, "both to be mended", func() bool { return w.m.self.Copied.Load() > 200_000 })
	w.awaitHealthy(2)
}

// TestDamageBeyondRepair: a leaf that no replica has right is counted, and nothing is thrown away:
// when it is back on one disk, all is well again.
func TestDamageBeyondRepair(t *testing.T) { inVirtualTime(t, testDamageBeyondRepair) }

func testDamageBeyondRepair(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	id := w.write(100_000, true)
	w.awaitHealthy(2)
	flip := func(b []byte) []byte {
		b[70_000] ^= 1
		return b
	}
	files := w.files(0, id)
	w.change(files[0], flip)
	w.change(w.files(1, id)[0], flip)
	harness.Await(t, "the damage to be known", func() bool {
		return len(w.listWrongReplicas()) == 2 &&
			w.m.leading.Load().replicas.Damaged() == 1
	})
	w.change(files[0], flip)
	w.awaitHealthy(2)
}

// TestDamageInOpenChunk: a failed read of an open chunk's only replica makes the damage known, long
// before the chunk is idle. A wrong complaint costs no replica.
func TestDamageInOpenChunk(t *testing.T) { inVirtualTime(t, testDamageInOpenChunk) }

func testDamageInOpenChunk(t *testing.T) {
	w := newCheckedCluster(t, 1, 1)
	load := func(id uint64) *wire.ChunkRow { return w.mount.get(&wire.Get{Chunks: []uint64{id}}).Chunks[0] }
	unread := w.write(100_000, false)
	for _, c := range []struct {
		name   string
		change func([]byte) []byte
		want   state.ReplicaState
	}{
		{"intact", slices.Clone[[]byte], state.ReplicaGood},
		{"flipped", func(b []byte) []byte { b[70_000]++; return b }, state.ReplicaStale},
		{"truncated", func(b []byte) []byte { return b[:1000] }, state.ReplicaStale},
	} {
		id := w.write(100_000, false)
		w.change(w.files(0, id)[0], c.change)
		reject := func([]byte) error { return lcfs.Corrupt }
		if w.data.Read(t.Context(), load(id), 70_000, make([]byte, 10), reject) == nil {
			t.Fatalf("%s: the read succeeds", c.name)
		}
		time.Sleep(10 * time.Second)
		if got := load(id).Replicas[0].State; got != uint32(c.want) {
			t.Errorf("%s: the replica has state %d, want %d", c.name, got, c.want)
		}
	}
	harness.Await(t, "the damage to be counted", func() bool { return w.m.leading.Load().replicas.Damaged() == 2 })
	newServer(t, w.m, "other", 1).doubted.Store(unread)
	time.Sleep(10 * time.Second)
	if load(unread).State != uint32(state.ChunkOpen) {
		t.Error("a chunk is closed, although its own server has no doubt")
	}
}

// TestOldDirectory puts an old copy in the place of a server's disks, with a chunk
// that nobody knows any more.
func TestOldDirectory(t *testing.T) { inVirtualTime(t, testOldDirectory) }

func testOldDirectory(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	w.write(100_000, true)
	gone := w.write(100_000, true)
	w.awaitHealthy(2)
	growing := w.write(100_000, false)
	old := filepath.Join(t.TempDir(), "old")
	replace := func(to, from string) {
		t.Helper()
		if out, err := exec.Command("cp", "-a", "--", from, to).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if err := os.Mkdir(old, 0o700); err != nil {
		t.Fatal(err)
	}
	for i, disk := range w.servers[0].cfg.Disks {
		replace(filepath.Join(old, fmt.Sprint(i)), disk)
	}
	w.mount.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: growing}}})
	w.write(100_000, true)
	w.awaitHealthy(2)
	for range 3 { // its number of starts is behind by more than one
		w.stopServer(0)
		w.start(0)
	}
	w.remove(gone)
	w.stopServer(0)
	for i, disk := range w.servers[0].cfg.Disks {
		if err := os.RemoveAll(disk); err != nil {
			t.Fatal(err)
		}
		replace(disk, filepath.Join(old, fmt.Sprint(i)))
	}
	w.start(0)
	w.awaitHealthy(2)
	harness.Await(t, "the unknown chunk to be put aside", func() bool {
		found := 0
		for _, disk := range w.servers[0].cfg.Disks {
			_ = filepath.WalkDir(filepath.Join(disk, "quarantine"), func(path string, _ fs.DirEntry, _ error) error {
				if strings.Contains(path, fmt.Sprintf("%016x", gone)) {
					found++
				}
				return nil
			})
		}
		return found == 2
	})
}

// TestFailedDisk: after a failed sync everything on that disk is copied to others.
func TestFailedDisk(t *testing.T) { inVirtualTime(t, testFailedDisk) }

func testFailedDisk(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	for range 4 {
		w.write(100_000, true)
	}
	w.awaitHealthy(2)
	row := w.mount.openChunk().GetResult().Rows.Chunks[0]
	chain, err := w.data.Open(t.Context(), row)
	if err != nil {
		t.Fatal(err)
	}
	faults := w.servers[0].cfg.Fault
	faults.Fail("store.sync", faults.Hits("store.sync")+1, nil)
	if _, err := chain.Sync(t.Context(), lcfs.ChunkHeaderSize, chunkRootOf(row.Header, nil)); err == nil {
		t.Error("synced by a disk that cannot")
	}
	chain.Close()
	// The server chooses a disk by its free space, which other programs change at any moment.
	failed, other := w.servers[0].cfg.Disks[0], w.servers[0].cfg.Disks[1]
	name := lcfs.ChunkID(row.Id).String() + ".chunk"
	if open, _ := filepath.Glob(filepath.Join(other, "chunks", "*", name)); open != nil {
		failed, other = other, failed
	}
	harness.Await(t, "the replicas to be on the other disk", func() bool {
		left, _ := filepath.Glob(filepath.Join(failed, "chunks", "*", "*.leaves"))
		moved, _ := filepath.Glob(filepath.Join(other, "chunks", "*", "*.leaves"))
		return len(left) <= 1 && len(moved) == len(w.chunks) // the open chunk stays
	})
	w.awaitHealthy(2)
}

// TestManyExtents reads a window with more extents than one answer has.
func TestManyExtents(t *testing.T) { inVirtualTime(t, testManyExtents) }

func testManyExtents(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newCheckedCluster(t, 1, 1)
	made := w.made[w.write(1000, true)]
	file, extent := made.Inodes[1], made.Extents[0].Extent
	extent.Len = 1
	const count = mounts.MaxExtents + 100
	for n := 1; n < count; {
		c := &meta.Commit{}
		for ; n < count && len(c.Extents) < 3000; n++ {
			extent.Off = int64(n) * 1000
			c.Extents = append(c.Extents, meta.FileExtent{Ino: file.Ino, Extent: extent})
		}
		file.V++
		c.Inodes = []meta.Inode{file}
		w.mount.must(commit(c))
	}
	found, last := 0, int64(-1)
	for more := true; more; {
		rows := w.mount.get(&wire.Get{Windows: []*wire.WindowRef{{Ino: uint64(file.Ino), From: last + 1}}})
		for _, r := range rows.Extents {
			e, err := meta.ParseExtent(r.Row)
			if err != nil || e.Off <= last {
				t.Fatalf("extent at %d behind %d: %v", e.Off, last, err)
			}
			found, last = found+1, e.Off
		}
		more = rows.More
	}
	if found != count {
		t.Errorf("%d extents, want %d", found, count)
	}
}

// TestMissedFinalize: a replica that was replaced because its server missed the end of the chunk
// goes soon after that is back.
func TestMissedFinalize(t *testing.T) { inVirtualTime(t, testMissedFinalize) }

func testMissedFinalize(t *testing.T) {
	w := newCheckedCluster(t, 3, 2)
	chunk := w.write(100_000, false)
	row := w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks[0]
	away := int(row.Replicas[0].Server[3] - '0')
	w.stopServer(away)
	w.mount.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: chunk}}})
	harness.Await(t, "a copy on the third server", func() bool {
		good := 0
		for _, r := range w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks[0].Replicas {
			if r.State == uint32(state.ReplicaGood) {
				good++
			}
		}
		return good == 2
	})
	w.start(away)
	w.awaitHealthy(2)
}

// TestHoursLater: no credential outlives its renewal, be it that hours pass or that the machine
// slept.
func TestHoursLater(t *testing.T) { inVirtualTime(t, testHoursLater) }

func testHoursLater(t *testing.T) {
	var ahead atomic.Int64 // the master's clock jumps, and the chunkservers' clocks do not
	w := newCheckedCluster(t, 3, 2, func(c *Config) {
		c.now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	w.write(100_000, true)
	growing := w.write(100_000, false)
	for range 3 {
		before := w.mount.servers.Load()
		ahead.Add(int64(101 * time.Minute))
		harness.Await(t, "new tickets", func() bool { return w.mount.servers.Load() != before })
		harness.Await(t, "chunkservers to know the time", func() bool { return len(w.listWrongReplicas()) == 0 })
		w.write(100_000, true)
	}
	w.mount.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: growing}}})
	w.stopServer(0) // so that something has to be copied, and found superfluous
	harness.Await(t, "its death", func() bool { return len(w.mount.servers.Load().ids) == 2 })
	harness.Await(t, "copies", func() bool {
		for _, row := range w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks {
			good := slices.DeleteFunc(row.Replicas,
				func(r *wire.Replica) bool { return r.State != uint32(state.ReplicaGood) || r.Server == "cs-0" })
			if len(good) < 2 {
				return false
			}
		}
		return true
	})
	w.start(0)
	w.awaitHealthy(2)
}
