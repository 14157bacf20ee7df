package master

import (
	"bytes"
	"context"
	"testing"

	"google.golang.org/grpc"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// withChunk starts a master, a mount and a chunkserver, on which the mount has an open chunk.
func withChunk(t *testing.T) (*Master, *fakeMount, *fakeServer, *wire.ChunkRow) {
	t.Helper()
	cfg := testConfig(t)
	cfg.Replicas = 1
	m, _ := startNew(t, cfg)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	s := newServer(t, m, "cs-1", 1)
	harness.Await(t, "the server to be told", func() bool { return len(f.servers.Load().ids) == 1 })
	return m, f, s, f.openChunk().GetResult().Rows.Chunks[0]
}

// TestOldInventory: what happens to a chunk while a server's inventory is on its way is
// not held against the server.
func TestOldInventory(t *testing.T) { inVirtualTime(t, testOldInventory) }

func testOldInventory(t *testing.T) {
	m, f, s, row := withChunk(t)
	s.stop() // the stream; the process goes on

	stream := openControl(t, m, s.identity)
	say := func(r *wire.Report) {
		if err := stream.Send(r); err != nil {
			t.Fatal(err)
		}
	}
	next := func() *wire.Order {
		o, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	say(reportAttach(&wire.Attach{Boot: 1, Addr: s.addr}))
	for next().GetPeers() == nil { // the last of its welcome
	}

	s.fill(f, row)
	l := m.leading.Load()
	if len(l.servers.Streams()) > 0 {
		t.Error("the server can be given orders before its inventory is known")
	}
	l.servers.TellMasters()
	for o := next(); o.GetAttached() == nil; o = next() {
		if o.GetFinalize() != nil {
			t.Fatal("the server gets orders before its inventory is known")
		}
	}

	say(&wire.Report{Body: &wire.Report_Inventory{Inventory: &wire.Inventory{Done: true, Replicas: []*wire.Held{
		{Chunk: row.Id, Salt: saltOf(row.Header), Epoch: row.Replicas[0].Epoch, Length: lcfs.ChunkHeaderSize,
			State: uint32(meta.HeldWriting)}}}}})
	for o := next(); o.GetFinalize() == nil; o = next() {
		if o.GetDistrust() != nil {
			t.Fatal("the server has to read everything again")
		}
	}
}

// fill has a mount write a file into an open chunk, of which s has the only replica, and close
// that.
func (s *fakeServer) fill(f *fakeMount, row *wire.ChunkRow) (k meta.ChunkCommit) {
	s.t.Helper()
	block := bytes.Repeat([]byte{7}, 100)
	length := uint32(lcfs.ChunkHeaderSize + len(block))
	k = meta.ChunkCommit{Chunk: lcfs.ChunkID(row.Id), Length: length, Root: chunkRootOf(row.Header, block),
		Synced: length, SyncedRoot: chunkRootOf(row.Header, block)}
	k.Receipts = [][]byte{s.receipt(row, int(length), k.Root)}
	root, _ := f.inode(lcfs.RootIno)
	c := create(root, f.newRange(), "file")
	c.Extents = []meta.FileExtent{{Ino: c.Inodes[1].Ino, Extent: meta.Extent{Len: 10, Sealed: 10, Chunk: k.Chunk,
		Block: lcfs.ChunkHeaderSize}}}
	c.Chunks = []meta.ChunkCommit{k}
	f.must(commit(c))
	f.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id}}})
	return k
}

// TestRangesAreEnough: a server that has what it should have is not asked for its replicas.
func TestRangesAreEnough(t *testing.T) { inVirtualTime(t, testRangesAreEnough) }

func testRangesAreEnough(t *testing.T) {
	m, f, s, row := withChunk(t)
	k := s.fill(f, row)
	harness.Await(t, "a good replica", func() bool {
		return f.get(&wire.Get{Chunks: []uint64{row.Id}}).Chunks[0].Replicas[0].State == uint32(meta.ReplicaGood)
	})
	s.stop()
	l := m.leading.Load()
	harness.Await(t, "the end of its stream, and sums", func() (known bool) {
		l.term.View(func(v *state.View) { known = v.HeldRangesKnown() })
		return known && len(l.servers.Streams()) == 0
	})

	stream := openControl(t, m, s.identity)
	sum := meta.ReplicaSum(k.Chunk, lcfs.Epoch(row.Replicas[0].Epoch), k.Length, k.Root)
	for _, r := range []*wire.Report{
		reportAttach(&wire.Attach{Boot: 1, Addr: s.addr}),
		{Body: &wire.Report_HeldRanges{HeldRanges: &wire.HeldRanges{Done: true,
			Ranges: []uint64{meta.RangeOf(k.Chunk)}, Replicas: []uint32{1}, Sums: []uint64{sum}}}},
	} {
		if err := stream.Send(r); err != nil {
			t.Fatal(err)
		}
	}
	harness.Await(t, "the server to take orders", func() bool { return len(l.servers.Streams()) == 1 })
	l.servers.TellMasters()
	for attached := 0; attached < 2; {
		o, err := stream.Recv()
		if err != nil || o.GetGetInventory() != nil {
			t.Fatalf("%v, %v", o, err)
		}
		if a := o.GetAttached(); a != nil {
			attached++
			if !a.Ranges {
				t.Error("the leader takes no ranges")
			}
		}
	}
}

// saltOf returns the salt in a chunk's header.
func saltOf(header []byte) []byte {
	h, err := seal.ParseHeader(header)
	if err != nil {
		panic(err)
	}
	return h.Salt[:]
}

// openControl opens a chunkserver's stream, on which the test speaks for it.
func openControl(t *testing.T, m *Master, i *pki.Identity) grpc.BidiStreamingClient[wire.Report, wire.Order] {
	t.Helper()
	conn, err := memnet.Of(t).Master(i)(m.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	stream, err := wire.NewControlClient(conn).Stream(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return stream
}
