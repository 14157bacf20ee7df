package chunkservers

import (
	"encoding/binary"
	"maps"
	"slices"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	maxInventory = 8 << 20 // most replicas, and most ranges, of one chunkserver
	maxAsked     = 4096    // most replicas asked for at once, unless a single range has more
	comparisons  = 4       // most comparisons at a time
)

// inventory receives a chunkserver's account of its replicas. The server sends sums over ranges of
// chunk ids, and the leader asks for the replicas of the ranges that differ from the state. Until
// the state has its sums, a server sends all its replicas unasked.
type inventory struct {
	c       *Stream
	view    func(f func(expectedReplicas))
	applied uint64 // index of the state when the server attached
	ranges  map[uint64]heldRange
	held    map[lcfs.ChunkID]heldReplica
	answers chan map[lcfs.ChunkID]heldReplica // created once all ranges have arrived
}

// expectedReplicas reads from the state which replicas a server should have.
type expectedReplicas interface {
	HeldRanges(s lcfs.ServerID, after uint64, limit int) []state.HeldRange
	ChunksOn(s lcfs.ServerID, after lcfs.ChunkID, limit int) []state.Chunk
}

func newInventory(c *Stream, applied uint64) *inventory {
	return &inventory{c: c, applied: applied, ranges: map[uint64]heldRange{}, held: map[lcfs.ChunkID]heldReplica{},
		view: func(f func(expectedReplicas)) { c.all.term.View(func(v *state.View) { f(v) }) }}
}

// heldRange sums up a server's replicas in one range.
type heldRange struct {
	replicas uint32
	sum      uint64 // see meta.ReplicaSum
}

// heldReplica is a replica in an inventory.
type heldReplica struct {
	epoch  lcfs.Epoch
	root   uint64 // the first 8 bytes of the root, if the replica is finalized
	length uint32
	state  meta.HeldState
	shard  erasure.Shard
	origin *shardOrigin // only of a valid shard
}

// shardOrigin describes the chunk from which a shard was made. The state may not know it any more.
type shardOrigin struct {
	length uint32
	root   lcfs.Hash // zero if the shard is damaged
	code   state.Code
}

func originOf(k *state.Chunk) shardOrigin { return shardOrigin{k.Length, k.Root, k.Code} }

// isCompatibleWith reports whether a shard of this origin can be decoded together with shards of
// the other.
func (o shardOrigin) isCompatibleWith(other shardOrigin) bool {
	return o.length == other.length && o.code == other.code && (o.root == other.root || o.root == lcfs.Hash{})
}

// parseHeldReplica reads a replica of an inventory.
func parseHeldReplica(w *wire.Held) heldReplica {
	h := heldReplica{epoch: lcfs.Epoch(w.Epoch), root: rootPrefix(w.Root), length: w.Length,
		state: meta.HeldState(w.State), shard: erasure.Shard(min(w.Shard, erasure.MaxShards+1))}
	code := w.Code.Erasure(w.Length)
	if h.shard == erasure.Whole || h.shard > code.Shards() || len(w.Code.Roots) != int(code.Parity) {
		return h
	}
	h.origin = &shardOrigin{length: w.Length, code: state.Code{Code: code}}
	copy(h.origin.root[:], w.Root)
	for k, root := range w.Code.Roots {
		copy(h.origin.code.Roots[k][:], root)
	}
	return h
}

func rootPrefix(root []byte) uint64 {
	if len(root) < 8 {
		return 0
	}
	return binary.BigEndian.Uint64(root)
}

// addReplicas receives a page of replicas. Kind Limit: the server lists more than maxInventory.
func (i *inventory) addReplicas(page *wire.Inventory) error {
	for _, h := range page.Replicas {
		i.held[lcfs.ChunkID(h.Chunk)] = parseHeldReplica(h)
	}
	if len(i.held) > maxInventory {
		return lcfs.Errorf("read inventory", lcfs.Limit, "more than %d replicas", maxInventory)
	}
	if !page.Done {
		return nil
	}
	found := i.held
	i.held = map[lcfs.ChunkID]heldReplica{}
	if i.answers == nil {
		i.c.all.term.Go(func() { i.resolveDifferences(i.compareAll(found)) })
		return nil
	}
	select {
	case i.answers <- found:
	default: // the leader did not ask for these replicas
	}
	return nil
}

// addRanges receives a page of ranges. Kinds: Limit, Invalid.
func (i *inventory) addRanges(page *wire.HeldRanges) error {
	const op = "read inventory"
	if len(page.Replicas) != len(page.Ranges) || len(page.Sums) != len(page.Ranges) || i.answers != nil {
		return lcfs.Errorf(op, lcfs.Invalid, "ranges that make no sense")
	}
	for k, id := range page.Ranges {
		i.ranges[id] = heldRange{page.Replicas[k], page.Sums[k]}
	}
	if len(i.ranges) > maxInventory {
		return lcfs.Errorf(op, lcfs.Limit, "more than %d ranges", maxInventory)
	}
	if page.Done {
		i.answers = make(chan map[lcfs.ChunkID]heldReplica, 1)
		i.c.all.term.Go(func() { i.resolveDifferences(i.compareRanges()) })
	}
	return nil
}

// compareAll compares all replicas of a server. It returns nil if the stream has ended.
func (i *inventory) compareAll(found map[lcfs.ChunkID]heldReplica) *differences {
	d := newDifferences()
	if !i.runThrottled(func() { i.findDifferences(found, nil, d) }) {
		return nil
	}
	return d
}

// compareRanges compares the ranges that differ. It returns nil if the stream has ended.
func (i *inventory) compareRanges() *differences {
	if !i.runThrottled(i.dropMatchingRanges) {
		return nil
	}
	return i.compareReplicas()
}

// compareReplicas compares the replicas in i.ranges. It returns nil if the stream has ended.
func (i *inventory) compareReplicas() *differences {
	d := newDifferences()
	for left := slices.Sorted(maps.Keys(i.ranges)); len(left) > 0; {
		n, replicas := 1, uint64(i.ranges[left[0]].replicas)
		for n < len(left) && replicas+uint64(i.ranges[left[n]].replicas) <= maxAsked {
			replicas += uint64(i.ranges[left[n]].replicas)
			n++
		}
		found := i.fetchRanges(left[:n])
		if found == nil || !i.runThrottled(func() { i.findDifferences(found, left[:n], d) }) {
			return nil
		}
		left = left[n:]
	}
	return d
}

// fetchRanges returns the replicas that the server has in some ranges, or nil if its stream ends.
func (i *inventory) fetchRanges(ranges []uint64) map[lcfs.ChunkID]heldReplica {
	i.c.push(&wire.Order{Body: &wire.Order_GetInventory{GetInventory: &wire.GetInventory{Ranges: ranges}}})
	select {
	case found := <-i.answers:
		return found
	case <-i.c.ended:
	case <-i.c.all.term.Done():
	}
	return nil
}

// runThrottled calls f once fewer than the allowed number of comparisons run. f needs processor
// time and memory, and must not block. runThrottled returns false if the stream ends first.
func (i *inventory) runThrottled(f func()) bool {
	select {
	case i.c.all.comparing <- struct{}{}:
	case <-i.c.ended:
		return false
	case <-i.c.all.term.Done():
		return false
	}
	f()
	<-i.c.all.comparing
	return true
}

// dropMatchingRanges removes from i.ranges each range that matches the state and has only GOOD
// replicas. It adds, with no replicas, each range that the state expects and the server did not
// list.
func (i *inventory) dropMatchingRanges() {
	for after, more := uint64(0), true; more && !i.c.Ended(); {
		var page []state.HeldRange
		i.view(func(v expectedReplicas) { page = v.HeldRanges(i.c.id, after, term.PageSize) })
		more = len(page) == term.PageSize
		for _, should := range page {
			after = should.Range
			is := i.ranges[after]
			if should.Other == 0 && is == (heldRange{should.Good, should.Sum}) {
				delete(i.ranges, after)
			} else {
				i.ranges[after] = is
			}
		}
	}
}
