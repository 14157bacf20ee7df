package master

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

const codedSize = 11*lcfs.LeafSize + 1000 // of a file whose chunk is large enough for shards

// codingCluster is a checkedCluster with two copies, whose mount decodes shards.
type codingCluster struct{ *checkedCluster }

func newCodingCluster(t *testing.T, servers int) codingCluster {
	w := codingCluster{newCheckedCluster(t, servers, 2)}
	w.mount.connect(&wire.Hello{Shards: true, Acked: w.mount.seq})
	return w
}

func (w codingCluster) leader() *leader { return w.m.leading.Load() }

func (w codingCluster) setCoding(coding, after string) {
	w.t.Helper()
	if err := w.leader().admin.ChangeSettings(map[string]string{"coding": coding, "coding-after": after}); err != nil {
		w.t.Fatal(err)
	}
}

func (w codingCluster) row(id uint64) (c state.Chunk) {
	w.m.self.State.View(func(v *state.View) { c, _ = v.Chunk(lcfs.ChunkID(id)) })
	return c
}

// form describes the replicas of a chunk on running servers, as "0 0 1 2?": the shards in ascending
// order, 0 for a whole replica, with a question mark unless the replica is GOOD.
func (w codingCluster) form(id uint64) string {
	var words []string
	for _, r := range w.row(id).Replicas {
		word := fmt.Sprint(r.Shard)
		if r.State != state.ReplicaGood {
			word += "?"
		}
		if w.server(string(r.Server)).stop != nil {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

// awaitForm waits until a chunk has one of these forms.
func (w codingCluster) awaitForm(id uint64, forms ...string) {
	w.t.Helper()
	defer func() {
		if w.t.Failed() {
			w.t.Logf("the chunk has %+v", w.row(id).Replicas)
		}
	}()
	harness.Await(w.t, fmt.Sprintf("one of the forms %q", forms), func() bool { return slices.Contains(forms, w.form(id)) })
}

// holder returns the first server that has this shard of a chunk, in any state.
func (w codingCluster) holder(id uint64, shard erasure.Shard) lcfs.ServerID {
	w.t.Helper()
	for _, r := range w.row(id).Replicas {
		if r.Shard == shard {
			return r.Server
		}
	}
	w.t.Fatalf("no shard %d among %s", shard, w.form(id))
	return ""
}

// holdCopies keeps some servers from finishing any copy until release is called. reached waits for
// such a copy, and returns its server.
func (w codingCluster) holdCopies(on func(lcfs.ServerID) bool) (reached func() lcfs.ServerID, release func()) {
	waiting, releases := map[lcfs.ServerID]<-chan struct{}{}, []func(){}
	for i, s := range w.servers {
		if id := lcfs.ServerID(fmt.Sprint("cs-", i)); on(id) {
			at, free := s.cfg.Fault.Block("store.copy", 0)
			waiting[id], releases = at, append(releases, free)
		}
	}
	release = sync.OnceFunc(func() {
		for _, free := range releases {
			free()
		}
	})
	w.t.Cleanup(release)
	return func() (server lcfs.ServerID) {
		harness.Await(w.t, "a copy", func() bool {
			for id, at := range waiting {
				select {
				case <-at:
					server = id
				default:
				}
			}
			return server != ""
		})
		return server
	}, release
}

func anyServer(lcfs.ServerID) bool { return true }

// convertHalf writes a chunk on four servers, and converts it until both data shards are GOOD and
// one whole replica is about to become the parity shard. The conversion goes on after release.
func (w codingCluster) convertHalf() (id uint64, release func()) {
	w.t.Helper()
	id = w.write(codedSize, true)
	w.awaitForm(id, "0 0")
	before := w.row(id)
	reached, release := w.holdCopies(func(s lcfs.ServerID) bool { return before.Replica(s) != nil })
	w.setCoding("on", "0s")
	reached()
	w.awaitForm(id, "0 1 2 3?")
	return id, release
}

// extend appends a block to an open chunk that holds first, and commits it.
func (w *checkedCluster) extend(chain *client.Chain, row *wire.ChunkRow, first []byte) {
	w.t.Helper()
	old, second := uint32(lcfs.ChunkHeaderSize+len(first)), first[7:2*lcfs.LeafSize]
	k := meta.ChunkCommit{Chunk: lcfs.ChunkID(row.Id), Old: old, Length: old + uint32(len(second)),
		Root: chunkRootOf(row.Header, slices.Concat(first, second))}
	k.Synced, k.SyncedRoot = k.Length, k.Root
	err := chain.Append(old, second)
	if err == nil {
		k.Receipts, err = chain.Sync(w.t.Context(), k.Length, k.Root)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.mount.must(commit(&meta.Commit{Chunks: []meta.ChunkCommit{k}}))
}

// read compares the bytes of a chunk with its root.
func (w codingCluster) read(id uint64) error {
	w.tellServers()
	row := w.mount.get(&wire.Get{Chunks: []uint64{id}}).Chunks[0]
	all := make([]byte, row.Length)
	check := func(b []byte) error {
		if chunkRootOf(nil, b) != lcfs.Hash(row.Root) {
			return lcfs.Errorf("read", lcfs.Corrupt, "another root")
		}
		return nil
	}
	return w.data.Read(w.t.Context(), row, 0, all, check)
}

// awaitAndCheckForm waits until a chunk has one of these forms, and checks each replica and the
// bytes.
func (w codingCluster) awaitAndCheckForm(id uint64, forms ...string) {
	w.t.Helper()
	w.awaitForm(id, forms...)
	harness.Await(w.t, "proofs of all replicas, and the chunk's bytes", func() bool { // servers may just have started
		c := w.row(id)
		return w.read(id) == nil && !slices.ContainsFunc(c.Replicas, func(r state.Replica) bool {
			return w.server(string(r.Server)).stop != nil && w.leader().servers.Prove(&c, r, wire.LeavesAnew) != nil
		})
	})
}

// TestReadsBesideShards reads a chunk during its conversion, and without its parity.
func TestReadsBesideShards(t *testing.T) { inVirtualTime(t, testReadsBesideShards) }

func testReadsBesideShards(t *testing.T) {
	w := newCodingCluster(t, 4)
	id, release := w.convertHalf()
	if err := w.read(id); err != nil {
		t.Error("half converted:", err)
	}
	release()
	w.awaitAndCheckForm(id, "1 2 3")
	row := w.mount.get(&wire.Get{Chunks: []uint64{id}}).Chunks[0]
	if r := row.Replicas; row.Code.GetData() != 2 || len(row.Code.Roots) > 0 || r[0].Shard != 1 || r[2].Shard != 3 {
		t.Errorf("a mount gets %v", row)
	}
	c := w.row(id)
	for _, claimed := range []erasure.Shard{erasure.Whole, 2} {
		p := *c.Replica(w.holder(id, 1))
		p.Shard = claimed
		if err := w.leader().servers.Prove(&c, p, wire.LeavesProven); lcfs.KindOf(err) != lcfs.Corrupt {
			t.Errorf("shard 1 proves shard %d: %v", claimed, err)
		}
	}
	w.holdCopies(anyServer)
	w.stopServer(slices.Index(w.servers, w.server(string(w.holder(id, 3)))))
	if err := w.read(id); err != nil {
		t.Error("without parity:", err)
	}
}

// TestRemoveWithShards removes servers of a half-converted chunk. The last whole replica may go,
// since the data shards give the chunk. Then a data shard may not, although the row has other
// replicas.
func TestRemoveWithShards(t *testing.T) { inVirtualTime(t, testRemoveWithShards) }

func testRemoveWithShards(t *testing.T) {
	w := newCodingCluster(t, 4)
	id, release := w.convertHalf()
	_, releaseAll := w.holdCopies(anyServer)
	whole := w.holder(id, erasure.Whole)
	if r, err := w.leader().admin.Remove(t.Context(), whole, false); err != nil || r.Chunks != 1 || r.Lost != 0 {
		t.Fatalf("%v, %v", r, err)
	}
	_, err := w.leader().admin.Remove(t.Context(), w.holder(id, 1), false)
	if lcfs.KindOf(err) != lcfs.Invalid || !strings.Contains(err.Error(), "too few shards") {
		t.Fatalf("removing a needed shard: %v", err)
	}
	release()
	releaseAll()
	w.awaitAndCheckForm(id, "1 2 3")
}

// TestDrainWithShards drains each kind of server of a half-converted chunk.
func TestDrainWithShards(t *testing.T) {
	t.Parallel()
	for _, shard := range []erasure.Shard{erasure.Whole, 1, 3} {
		runCase(t, fmt.Sprint("shard ", shard), func(t *testing.T) {
			w := newCodingCluster(t, 4)
			id, release := w.convertHalf()
			leaving, done := w.holder(id, shard), make(chan error, 1)
			go func() {
				done <- w.leader().admin.Drain(t.Context(), leaving, func(*wire.DrainProgress) error { return nil })
			}()
			harness.Await(t, "the drain", func() bool { return w.leader().replicas.Draining() == leaving || len(done) > 0 })
			release()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			c := w.row(id)
			if c.Margin(func(r *state.Replica) bool { return r.Has() && r.Server != leaving }) < 1 {
				t.Errorf("the drain of %s ends with %+v", leaving, c.Replicas)
			}
			w.awaitAndCheckForm(id, "1 2 3", "0 0") // three servers keep shards, but convert to none
		})
	}
}

// TestBalanceWithShards fills the disk of a data shard in the middle of a conversion. The shard
// moves once the conversion has ended.
func TestBalanceWithShards(t *testing.T) { inVirtualTime(t, testBalanceWithShards) }

func testBalanceWithShards(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("disks of a given size need root, to mount them")
	}
	w := newCodingCluster(t, 0)
	for range 4 {
		disk := t.TempDir()
		if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=100g"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
		w.add(filepath.Join(disk, "d"))
	}
	id, release := w.convertHalf()
	full := w.holder(id, 1)
	disk := filepath.Dir(w.server(string(full)).cfg.Disks[0])
	if err := errors.Join(unix.Mount("", disk, "", unix.MS_REMOUNT, "size=400m"),
		os.WriteFile(filepath.Join(disk, "filler"), make([]byte, 100<<20), 0o600)); err != nil {
		t.Fatal(err)
	}
	release()
	harness.Await(t, "the shard to move", func() bool { c := w.row(id); return c.Replica(full) == nil })
	w.awaitAndCheckForm(id, "1 2 3")
}

// TestLostGrowthReport lets a shard grow while no master runs. The next leader learns of the whole
// replica from the inventory.
func TestLostGrowthReport(t *testing.T) { inVirtualTime(t, testLostGrowthReport) }

func testLostGrowthReport(t *testing.T) {
	w := newCodingCluster(t, 4)
	id, release := w.convertHalf()
	release()
	w.awaitAndCheckForm(id, "1 2 3")
	coded := w.row(id)
	for i := range w.servers { // so that a shard has to grow
		if coded.Replica(lcfs.ServerID(fmt.Sprint("cs-", i))) == nil {
			w.stopServer(i)
		}
	}
	reached, release := w.holdCopies(anyServer)
	w.setCoding("off", "0s")
	grower, cfg := reached(), w.m.cfg
	w.stop()
	release()
	harness.Await(t, "the whole replica", func() bool {
		return len(w.glob(w.server(string(grower)), "chunks/*/*.shard")) == 0
	})
	_, release = w.holdCopies(anyServer)
	w.m, w.stop = start(t, cfg)
	harness.Await(t, "the inventory", func() bool { return w.leader().servers.Streams()[grower] != nil })
	c, want := w.row(id), state.Replica{Server: grower, Epoch: coded.Replica(grower).Epoch, State: state.ReplicaGood}
	if got := *c.Replica(grower); got != want || w.m.self.Copied.Load() > 0 {
		t.Errorf("the row has %+v, want %+v, after %d copied bytes", got, want, w.m.self.Copied.Load())
	}
	release()
	w.mount.connect(&wire.Hello{Shards: true, Acked: w.mount.seq})
	w.awaitAndCheckForm(id, "0 0")
}

// glob lists the files on a server's disks that match a pattern.
func (w codingCluster) glob(s *realServer, pattern string) (paths []string) {
	for _, disk := range s.cfg.Disks {
		found, err := filepath.Glob(filepath.Join(disk, pattern))
		if err != nil {
			w.t.Fatal(err)
		}
		paths = append(paths, found...)
	}
	return paths
}
