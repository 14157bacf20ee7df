package master

import (
	"bytes"
	"testing"
	"time"

	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// write makes a file in the root with one extent in a new chunk, synced or as redo, and closes the
// chunk.
func write(t *testing.T, f *fakeMount, ino lcfs.Ino, name string, synced ...*fakeServer) (*wire.ChunkRow,
	*meta.Commit) {
	t.Helper()
	d := f.openChunk()
	if d.Kind != 0 {
		t.Fatal(d)
	}
	row := d.GetResult().Rows.Chunks[0]
	block := bytes.Repeat([]byte{7}, 100+lcfs.BlockOverhead)
	length := lcfs.ChunkHeaderSize + len(block)
	sum := chunkRootOf(row.Header, block)
	root, _ := f.inode(lcfs.RootIno)
	c := create(root, ino, name)
	c.Inodes[1].Size = 100
	c.Extents = []meta.FileExtent{{Ino: ino, Extent: meta.Extent{Len: 100, Sealed: 100, Chunk: lcfs.ChunkID(row.Id),
		Block: lcfs.ChunkHeaderSize}}}
	k := meta.ChunkCommit{Chunk: lcfs.ChunkID(row.Id), Length: uint32(length), Root: sum}
	if len(synced) == 0 {
		k.RedoOff, k.Redo = lcfs.ChunkHeaderSize, block
	} else {
		k.Synced, k.SyncedRoot = k.Length, sum
		for _, s := range synced {
			k.Receipts = append(k.Receipts, s.receipt(row, length, sum))
		}
	}
	c.Chunks = []meta.ChunkCommit{k}
	f.must(commit(c))
	f.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id}}})
	return row, c
}

func TestLifeOfAChunk(t *testing.T) { inVirtualTime(t, testLifeOfAChunk) }

func testLifeOfAChunk(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	if d := f.openChunk(); d.Kind != uint32(lcfs.Busy) {
		t.Errorf("a chunk without chunkservers: %v", d)
	}
	one, two := newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1)
	harness.Await(t, "both servers to be told", func() bool { return len(f.servers.Load().ids) == 2 })
	ino := f.newRange()

	row, made := write(t, f, ino, "synced", one, two)
	if len(row.Replicas) != 2 {
		t.Fatalf("%d replicas", len(row.Replicas))
	}
	for _, s := range []*fakeServer{one, two} {
		if o := s.order().GetFinalize(); o == nil || o.Chunk != row.Id || len(o.Redo) != 0 {
			t.Errorf("want an order to finalize, got %v", o)
		}
	}
	small, _ := write(t, f, ino+1, "redo")
	for _, s := range []*fakeServer{one, two} {
		if o := s.order().GetFinalize(); o == nil || o.Chunk != small.Id || len(o.Redo) != 124 || o.RedoOff != 64 {
			t.Errorf("want an order to finalize with redo, got %v", o)
		}
	}
	harness.Await(t, "the replicas to be good", func() bool {
		chunks := f.get(&wire.Get{Chunks: []uint64{row.Id, small.Id}}).Chunks
		return len(chunks) == 2 && allGood(chunks[0]) && allGood(chunks[1]) && chunks[1].Synced == chunks[1].Length
	})

	root, _ := f.inode(lcfs.RootIno)
	file, _ := f.inode(ino)
	root.V++
	file.V++
	f.must(commit(&meta.Commit{Inodes: []meta.Inode{root, file}, Removed: made.Dentries}))
	for _, s := range []*fakeServer{one, two} {
		if o := s.order().GetErase(); o == nil || o.Chunk != row.Id {
			t.Errorf("want an order to erase, got %v", o)
		}
	}
	harness.Await(t, "the chunk to be gone",
		func() bool { return len(f.get(&wire.Get{Chunks: []uint64{row.Id}}).Chunks) == 0 })
}

func allGood(row *wire.ChunkRow) bool {
	for _, r := range row.Replicas {
		if r.State != uint32(state.ReplicaGood) {
			return false
		}
	}
	return len(row.Replicas) == 2
}

// TestForgedReceipt has a mount bring receipts that do not show that both servers have synced.
func TestForgedReceipt(t *testing.T) { inVirtualTime(t, testForgedReceipt) }

func testForgedReceipt(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	one, two := newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1)
	row := f.openChunk().GetResult().Rows.Chunks[0]
	sum := chunkRootOf(row.Header, []byte("bytes"))
	k := meta.ChunkCommit{Chunk: lcfs.ChunkID(row.Id), Length: 69, Root: sum, Synced: 69, SyncedRoot: sum}
	for what, second := range map[string][]byte{
		"a receipt for other bytes":              two.receipt(row, 68, sum),
		"a receipt that another server has made": one.receiptAs("cs-2", row, 69, sum),
	} {
		k.Receipts = [][]byte{one.receipt(row, 69, sum), second}
		if d := f.do(commit(&meta.Commit{Chunks: []meta.ChunkCommit{k}})); d.Kind != uint32(lcfs.Unauthenticated) {
			t.Errorf("%s: %v", what, d)
		}
	}
}

func TestDeadServerIsReplaced(t *testing.T) { inVirtualTime(t, testDeadServerIsReplaced) }

func testDeadServerIsReplaced(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	one, two := newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1)
	row, _ := write(t, f, f.newRange(), "file", one, two)
	harness.Await(t, "the replicas to be good",
		func() bool { return allGood(f.get(&wire.Get{Chunks: []uint64{row.Id}}).Chunks[0]) })
	open := f.openChunk().GetResult().Rows.Chunks[0]
	two.stop()
	stopped := time.Now()
	harness.Await(t, "the server to be dead", func() bool { return len(f.servers.Load().ids) == 1 })
	if c := f.get(&wire.Get{Chunks: []uint64{open.Id}}).Chunks; len(c) > 0 && c[0].State == uint32(state.ChunkOpen) {
		t.Error("a chunk of a dead server is still open")
	}
	three := newServer(t, m, "cs-3", 1)
	for {
		if o := three.order().GetCopy(); o != nil {
			if o.Chunk != row.Id || len(o.Sources) != 1 || o.Sources[0].Server != "cs-1" {
				t.Errorf("copy %v", o)
			}
			break
		}
	}
	if waited := time.Since(stopped); waited >= replicas.RepairDelay {
		t.Errorf("a chunk with one replica has waited %v for its copy", waited)
	}
	harness.Await(t, "the new replica to be good", func() bool {
		good := 0
		for _, r := range f.get(&wire.Get{Chunks: []uint64{row.Id}}).Chunks[0].Replicas {
			if r.State == uint32(state.ReplicaGood) && r.Server != "cs-2" {
				good++
			}
		}
		return good == 2
	})
	two.attach(m, 2) // with nothing on its disk
	harness.Await(t, "the lost replica to be noticed", func() bool {
		for _, r := range f.get(&wire.Get{Chunks: []uint64{row.Id}}).Chunks[0].Replicas {
			if r.Server == "cs-2" {
				return r.State == uint32(state.ReplicaStale)
			}
		}
		return false
	})
}

// TestRedoOnly has every server fail to end a chunk whose bytes nobody but the masters
// has: they get them once more.
func TestRedoOnly(t *testing.T) { inVirtualTime(t, testRedoOnly) }

func testRedoOnly(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	for _, s := range w.servers {
		s.cfg.Fault.Fail("store.finalize", 1, nil)
	}
	w.redo = true
	w.write(1000, true)
	w.awaitHealthy(2)
}
