package chunkservers

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/master/internal/state/statetest"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const me = "cs-1"

// fakeServer is a chunkserver and what the state says that it has. It counts what is looked at.
type fakeServer struct {
	id     lcfs.ServerID
	chunks []state.Chunk // in order; nil: what the real state says counts
	held   map[lcfs.ChunkID]*wire.Held
	sums   map[uint64]heldRange    // over held, once ranges was called
	in     map[uint64][]*wire.Held // the same replicas, by range
	soon   []lcfs.ChunkID
	rows   int
	bytes  int
}

func (o *fakeServer) CheckSoon(id lcfs.ChunkID) { o.soon = append(o.soon, id) }

func (o *fakeServer) ChunksOn(_ lcfs.ServerID, after lcfs.ChunkID, limit int) []state.Chunk {
	from, _ := slices.BinarySearchFunc(o.chunks, after+1, func(c state.Chunk, id lcfs.ChunkID) int {
		return int(c.ID) - int(id)
	})
	page := o.chunks[from:min(from+limit, len(o.chunks))]
	o.rows += len(page)
	return page
}

func (o *fakeServer) HeldRanges(_ lcfs.ServerID, after uint64, limit int) (page []state.HeldRange) {
	for k := range o.chunks {
		c := &o.chunks[k]
		id := meta.RangeOf(c.ID)
		if id <= after {
			continue
		}
		if len(page) == 0 || page[len(page)-1].Range != id {
			if len(page) == limit {
				break
			}
			page = append(page, state.HeldRange{Range: id})
		}
		h := &page[len(page)-1]
		if r := c.Replica(me); r.State == state.ReplicaGood && c.State == state.ChunkClosed {
			h.Good, h.Sum = h.Good+1, h.Sum+meta.ReplicaSum(c.ID, r.Epoch, c.Length, c.Root)
		} else {
			h.Other++
		}
	}
	o.rows += len(page)
	return page
}

// ranges is what the server says first.
func (o *fakeServer) ranges() map[uint64]heldRange {
	if o.sums == nil { // once, so that benchmarks show what the leader does
		o.sums, o.in = map[uint64]heldRange{}, map[uint64][]*wire.Held{}
		for id, h := range o.held {
			in := meta.RangeOf(id)
			r := o.sums[in]
			r.replicas++
			if h.State == uint32(meta.HeldGood) {
				r.sum += meta.ReplicaSum(id, lcfs.Epoch(h.Epoch), h.Length, lcfs.Hash(h.Root))
			}
			o.sums[in], o.in[in] = r, append(o.in[in], h)
		}
	}
	o.bytes += 14 * len(o.sums)
	return maps.Clone(o.sums)
}

// tell answers for the server until ctx ends.
func (o *fakeServer) tell(ctx context.Context, i *inventory) {
	for {
		select {
		case order := <-i.c.toSend:
			ask := order.GetGetInventory()
			if ask == nil {
				continue
			}
			page := o.inventory(ask.Ranges)
			o.bytes += proto.Size(ask) + proto.Size(page)
			_ = i.addReplicas(page)
		case <-ctx.Done():
			return
		}
	}
}

func (o *fakeServer) inventory(ranges []uint64) *wire.Inventory {
	page := &wire.Inventory{Done: true}
	for _, in := range ranges {
		page.Replicas = append(page.Replicas, o.in[in]...)
	}
	return page
}

func newTerm(t testing.TB) *term.Term {
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = machine.Close() })
	var cmd state.Command = &state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 2, MinReplicas: 1}}}
	for index, more := uint64(1), true; more; index++ {
		entry, err := state.Encode(1, cmd)
		if err != nil {
			t.Fatal(err)
		}
		r := machine.Apply([]consensus.Entry{{Index: index, Data: entry}})[0].(*state.Result)
		cmd, more = &state.Sweep{}, index == 1 || r.More // until the state has sums
	}
	now := term.New(t.Context(), term.Config{State: machine,
		Secrets: func() *secrets.Secrets { return &secrets.Secrets{} }})
	now.Cluster().Incarnation = 2
	return now
}

// compare has o compared by ranges, or all at once.
func (o *fakeServer) compare(t testing.TB, now *term.Term, whole bool) (d *differences) {
	o.rows, o.bytes, o.soon = 0, 0, nil
	all := &Servers{repair: o, comparing: make(chan struct{}, comparisons), log: slog.New(slog.DiscardHandler),
		term: now}
	c := &Stream{all: all, id: o.id, since: time.Unix(0, 1000), toSend: make(chan *wire.Order, 1000),
		ended: t.Context().Done(), orders: map[lcfs.ChunkID]*order{}}
	i := newInventory(c, 500)
	if o.chunks != nil {
		i.view = func(f func(expectedReplicas)) { f(o) }
	}
	if whole {
		found := map[lcfs.ChunkID]heldReplica{}
		for id, h := range o.held {
			found[id] = parseHeldReplica(h)
		}
		d = i.compareAll(found)
	} else {
		i.ranges, i.answers = o.ranges(), make(chan map[lcfs.ChunkID]heldReplica, 1)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { o.tell(ctx, i); close(ended) }()
		d = i.compareRanges()
		cancel()
		<-ended
	}
	return d
}

// newOne has n chunks, of which the server has all, each in that many ids.
func newOne(rnd *rand.Rand, n, apart int) *fakeServer {
	o := &fakeServer{id: me, held: map[lcfs.ChunkID]*wire.Held{}}
	for k := range n {
		id := lcfs.ChunkID(1<<48 + k*apart + rnd.IntN(apart))
		c := state.Chunk{ID: id, State: state.ChunkClosed, Length: 1000, Synced: 1000, Root: lcfs.Hash{byte(k), 1},
			Replicas: []state.Replica{{Server: "other"}, {Server: me, State: state.ReplicaGood, Epoch: 1<<48 + 7}}}
		seal.Header{Chunk: id, Suite: 1}.Append(c.Header[:0])
		o.chunks = append(o.chunks, c)
		o.held[id] = &wire.Held{Chunk: uint64(id), Salt: make([]byte, 16), Epoch: 1<<48 + 7, Length: 1000,
			State: uint32(meta.HeldGood), Root: c.Root[:]}
	}
	return o
}

// spoil changes what the state or the server has of a chunk.
func (o *fakeServer) spoil(rnd *rand.Rand, k int) {
	c := &o.chunks[k]
	h, r := o.held[c.ID], &c.Replicas[1]
	if h == nil {
		return
	}
	switch rnd.IntN(12) {
	case 0:
		delete(o.held, c.ID)
	case 1:
		h.Length--
	case 2:
		h.Epoch = 2<<48 + uint64(rnd.IntN(1000))
	case 3:
		h.State, h.Root = uint32(meta.HeldFrozen), nil
	case 4:
		h.Root = make([]byte, 32)
	case 5:
		c.State, r.State = state.ChunkOpen, state.ReplicaWriting
	case 6:
		r.Epoch = 2<<48 + lcfs.Epoch(rnd.IntN(1000))
	case 7:
		c.Synced = 500 + uint32(rnd.IntN(2))*500
	case 8:
		c.Changed = int64(rnd.IntN(2000))
	case 9:
		c.State = state.ChunkDoomed
	case 10: // the state does not know the chunk
		o.chunks = slices.Delete(o.chunks, k, k+1)
	default:
		r.State = state.ReplicaState(1 + rnd.IntN(5))
	}
}

// TestRangesFindAll: comparing by ranges finds what comparing each replica finds.
func TestRangesFindAll(t *testing.T) {
	now := newTerm(t)
	for seed := range uint64(300) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		o := newOne(rnd, 100+rnd.IntN(200), 1+rnd.IntN(2000))
		for range rnd.IntN(10) {
			for k, n := rnd.IntN(len(o.chunks)), rnd.IntN(4); n > 0 && k < len(o.chunks); n-- {
				o.spoil(rnd, k)
			}
		}
		want := o.compare(t, now, true)
		soon := o.soon
		got := o.compare(t, now, false)
		if !reflect.DeepEqual(got, want) || !slices.Equal(o.soon, soon) {
			t.Fatalf("seed %d: %+v, %v\nby ranges %+v, %v", seed, want, soon, got, o.soon)
		}
	}
}

// TestRedoReachesOtherEpoch: a replica whose row has another epoch gets the redo, unless that would
// cut off bytes from before a restore. The chunk has 1,000 bytes, and its row incarnation 2.
func TestRedoReachesOtherEpoch(t *testing.T) {
	now := newTerm(t)
	for _, c := range []struct {
		incarnation uint64 // of the replica; 0 if it has lost its leaves
		length      uint32
		getsRedo    bool
	}{
		{2, 999, true}, {2, 1000, true}, {2, 1001, true},
		{1, 999, true}, {1, 1000, true}, {1, 1001, false},
		{0, 999, true}, {0, 1000, true}, {0, 1001, false},
	} {
		o := newOne(rand.New(rand.NewPCG(1, 1)), 1, 1)
		chunk := &o.chunks[0]
		chunk.Synced = 500
		*chunk.Replica(me) = state.Replica{Server: me, State: state.ReplicaStale, Epoch: 2<<48 + 9}
		h := o.held[chunk.ID]
		h.State, h.Root, h.Epoch, h.Length = uint32(meta.HeldFrozen), nil, c.incarnation<<48, c.length
		d := o.compare(t, now, false)
		if getsRedo := len(d.incomplete) > 0; getsRedo != c.getsRedo {
			t.Errorf("%+v: the incomplete replicas are %v", c, d.incomplete)
		}
	}
}

// TestInventoryGrows: a server that has ten times as much says and costs less for each replica, if
// as few differ, and a small part of what it would with all of them.
func TestInventoryGrows(t *testing.T) {
	now := newTerm(t)
	each := func(replicas int, whole bool) (bytes, rows float64) {
		rnd := rand.New(rand.NewPCG(1, 1))
		o := newOne(rnd, replicas, 400) // as with 1,000 servers
		for range 5 {
			delete(o.held, o.chunks[rnd.IntN(replicas)].ID)
		}
		d := o.compare(t, now, whole)
		if len(d.missing) != 5 {
			t.Fatalf("%d missing", len(d.missing))
		}
		return float64(o.bytes) / float64(replicas), float64(o.rows) / float64(replicas)
	}
	bytes, rows := each(2000, false)
	moreBytes, moreRows := each(20000, false)
	t.Logf("for each replica: %.2f bytes and %.3f rows with 2,000; %.2f and %.3f with 20,000", bytes, rows, moreBytes,
		moreRows)
	if moreBytes > 1.2*bytes || moreRows > 1.2*rows || moreBytes > 5 || moreRows > 0.2 {
		t.Error("that is too much")
	}
}

// BenchmarkGrowthInventories has the leader compare all chunkservers of a cluster, one replica of
// each being missing. The unit is one of them.
func BenchmarkGrowthInventories(b *testing.B) {
	const chunks = 1000 // for each server, with two copies
	for _, servers := range []int{10, 100} {
		b.Run(strconv.Itoa(servers), func(b *testing.B) {
			now := newTerm(b)
			size := statetest.Size{Servers: servers, Chunks: servers * chunks}
			if err := statetest.Fill(now.State, size); err != nil {
				b.Fatal(err)
			}
			now.View(func(v *state.View) {
				if !v.HeldRangesKnown() {
					b.Fatal("the state has no sums")
				}
			})
			all := make([]*fakeServer, servers)
			for k := range all {
				all[k] = serverMatchingState(now, statetest.Server(k))
				delete(all[k].held, slices.Min(slices.Collect(maps.Keys(all[k].held))))
				all[k].ranges()
			}
			for b.Loop() {
				for _, o := range all {
					if d := o.compare(b, now, false); len(d.missing) != 1 {
						b.Fatalf("%d missing", len(d.missing))
					}
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*servers), "ns/unit")
		})
	}
}

// serverMatchingState returns a server that has what the state says.
func serverMatchingState(now *term.Term, id lcfs.ServerID) *fakeServer {
	o := &fakeServer{id: id, held: map[lcfs.ChunkID]*wire.Held{}}
	for after, more := lcfs.ChunkID(0), true; more; {
		var page []state.Chunk
		now.View(func(v *state.View) { page = v.ChunksOn(id, after, state.MaxList) })
		more = len(page) == state.MaxList
		for _, c := range page {
			after = c.ID
			o.held[c.ID] = &wire.Held{Chunk: uint64(c.ID), Salt: make([]byte, 16), Length: c.Length,
				Epoch: uint64(c.Replica(id).Epoch), State: uint32(meta.HeldGood), Root: c.Root[:]}
		}
	}
	return o
}
