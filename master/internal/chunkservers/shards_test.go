package chunkservers

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// codedChunk returns a chunk of 2+1 whose first data shard is on the server me.
func codedChunk() *state.Chunk {
	k := &state.Chunk{ID: 1, State: state.ChunkClosed, Length: 4 * lcfs.LeafSize, Root: lcfs.Hash{1},
		Code: state.Code{Code: erasure.Code{Data: 2, Parity: 1}, Roots: [2]lcfs.Hash{{2}}},
		Replicas: []state.Replica{
			{Server: me, Epoch: 7, State: state.ReplicaGood, Shard: 1},
			{Server: "copying", State: state.ReplicaCopying, Shard: 3},
			{Server: "erasing", State: state.ReplicaErasing},
			{Server: "stale", State: state.ReplicaStale},
			{Server: "dead", State: state.ReplicaGood, Shard: 3},
			{Server: "good", State: state.ReplicaGood, Shard: 2},
		}}
	seal.Header{Chunk: k.ID, Suite: 1}.Append(k.Header[:0])
	return k
}

// newStream returns a stream whose orders stay in toSend.
func newStream(t *testing.T) *Stream {
	return &Stream{all: &Servers{log: slog.New(slog.DiscardHandler), term: newTerm(t)}, id: me,
		toSend: make(chan *wire.Order, 10), orders: map[lcfs.ChunkID]*order{}}
}

func TestSourcesOfShards(t *testing.T) {
	c, k := newStream(t), codedChunk()
	alive := map[lcfs.ServerID]bool{me: true, "copying": true, "erasing": true, "stale": true, "good": true}
	c.Copy(k, k.Replicas[0], alive, "")
	o := (<-c.toSend).GetCopy()
	var names []string
	for _, r := range o.Sources {
		names = append(names, r.Server)
	}
	if !slices.Equal(names, []string{"good", "stale", "copying"}) || o.Sources[0].Shard != 2 || o.Shard != 1 ||
		o.Grow || o.Code.Erasure(k.Length) != k.Code.Code || !bytes.Equal(o.Code.Roots[0], k.Code.Roots[0][:]) {
		t.Errorf("the order is %v", o)
	}
	k.Code = state.Code{}
	if o := c.all.buildCopyOrder(k, state.Replica{Server: me}, alive); len(o.Sources) != 2 || o.Code != nil {
		t.Errorf("without a code, the order is %v", o)
	}
}

// TestSourceOfMove: a move reads a replica that stays, and has it checked. The one that goes is
// still a source.
func TestSourceOfMove(t *testing.T) {
	k, alive := codedChunk(), map[lcfs.ServerID]bool{"goes": true, "stays": true, "stale": true}
	k.Code, k.Replicas = state.Code{}, []state.Replica{{Server: "goes", State: state.ReplicaGood},
		{Server: "stale", State: state.ReplicaStale}, {Server: "stays", State: state.ReplicaGood}}
	order := func(from lcfs.ServerID) *wire.Copy {
		c := newStream(t)
		c.Copy(k, state.Replica{Server: me}, alive, from)
		return (<-c.toSend).GetCopy()
	}
	for range 20 { // the sources are shuffled
		if o := order("goes"); !o.CheckSource || o.Sources[0].Server != "stays" || o.Sources[1].Server != "goes" {
			t.Fatalf("the order of a move is %v", o)
		}
	}
	if order("").CheckSource {
		t.Error("a repair has its source checked")
	}
}

// TestFailedGrowth: no answer to a Grow makes the shard STALE, and only the right one makes it
// whole. The order pauses after a failure, but an order for a newer replica does not.
func TestFailedGrowth(t *testing.T) {
	c, k := newStream(t), codedChunk()
	for name, spoil := range map[string]func(*wire.Report, *wire.Finalized){
		"not found":     func(r *wire.Report, _ *wire.Finalized) { r.Kind = uint32(lcfs.NotFound) },
		"corrupt":       func(r *wire.Report, f *wire.Finalized) { r.Kind, f.Grown = uint32(lcfs.Corrupt), false },
		"not grown":     func(_ *wire.Report, f *wire.Finalized) { f.Grown = false },
		"another root":  func(_ *wire.Report, f *wire.Finalized) { f.Root = make([]byte, 32) },
		"another epoch": func(_ *wire.Report, f *wire.Finalized) { f.Epoch++ },
		"too short":     func(_ *wire.Report, f *wire.Finalized) { f.Length-- },
	} {
		clear(c.orders)
		c.Grow(k, k.Replicas[0], nil)
		o := <-c.toSend
		if !o.GetCopy().Grow || o.GetCopy().Epoch != 7 || !c.Grows(k.ID) || c.Copying() != 1 {
			t.Fatalf("the order is %v, of %d", o, c.Copying())
		}
		f := &wire.Finalized{Chunk: 1, Epoch: 7, Length: k.Length, Root: k.Root[:], Grown: true}
		r := &wire.Report{Id: o.Id, Body: &wire.Report_Finalized{Finalized: f}}
		if _, whole := c.interpretReport(r).cmd.(*state.AdoptReplica); !whole {
			t.Fatal("the right answer is not recorded")
		}
		unasked := proto.CloneOf(r)
		unasked.Id++
		spoil(r, f)
		if a, b := c.interpretReport(unasked).cmd, c.interpretReport(r).cmd; a != nil || b != nil {
			t.Errorf("%s: the commands are %+v and %+v", name, a, b)
		}
		if c.Grow(k, k.Replicas[0], nil); len(c.toSend) > 0 || c.Grows(k.ID) || c.Copying() > 0 {
			t.Fatalf("%s: the order goes on", name)
		}
		for epoch := lcfs.Epoch(8); epoch <= 9; epoch++ { // the second waits: the first is under way
			c.Copy(k, state.Replica{Server: me, Epoch: epoch}, nil, "")
		}
		if len(c.toSend) != 1 || (<-c.toSend).GetCopy().Epoch != 8 {
			t.Fatalf("%s: the orders for newer replicas are wrong", name)
		}
	}
}

// TestInventoryOfShards compares a GOOD shard in the state with what its server may have.
func TestInventoryOfShards(t *testing.T) {
	now := newTerm(t)
	for name, c := range map[string]struct {
		shard                uint32
		later                uint64 // than the row's epoch
		other, missing, lost bool
	}{
		"the shard":     {shard: 1},
		"grown":         {other: true},
		"another shard": {shard: 2, other: true, missing: true, lost: true},
		"no such shard": {shard: 257, other: true, missing: true, lost: true},
		"replaced":      {shard: 2, later: 1, other: true, missing: true},
	} {
		o := newOne(rand.New(rand.NewPCG(1, 1)), 1, 1)
		o.chunks[0].Replicas[1].Shard = 1
		h := o.held[o.chunks[0].ID]
		h.Shard, h.Epoch = c.shard, h.Epoch+c.later
		d := o.compare(t, now, true)
		if len(d.other) > 0 != c.other || len(d.missing) > 0 != c.missing || d.lost != c.lost {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

// TestStraysStay: a shard that the row cannot name is not replaced by a shard.
func TestStraysStay(t *testing.T) {
	c, k := newStream(t), codedChunk()
	w := &wire.Held{Epoch: 1<<48 + 1, Length: k.Length, Root: k.Root[:], Shard: 1, Code: codeToWire(k.Code)}
	if parseHeldReplica(w).isStray(k, me) {
		t.Error("the row's own shard is a stray")
	}
	if w.Code.Parity = 2; parseHeldReplica(w).origin != nil {
		t.Error("a code without all its roots counts")
	}
	w.Code.Roots = append(w.Code.Roots, k.Root[:])
	if c.strays = map[lcfs.ChunkID]heldReplica{k.ID: parseHeldReplica(w)}; !c.strays[k.ID].isStray(k, me) {
		t.Error("a shard of another code is no stray")
	}
	if w.Root = nil; !parseHeldReplica(w).isStray(k, "unknown") {
		t.Error("a damaged shard is no stray")
	}
	c.Copy(k, state.Replica{Server: me, Epoch: 8, Shard: 1}, nil, "")
	c.Copy(k, state.Replica{Server: me, Epoch: 9}, nil, "")
	if len(c.toSend) != 1 || (<-c.toSend).GetCopy().Epoch != 9 {
		t.Error("only a whole replica may replace a stray")
	}
}
