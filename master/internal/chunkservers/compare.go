package chunkservers

import (
	"maps"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	chunksPage = 100 // chunks read in one View; small, as a range may have few chunks on one server
	// how often an inventory checks whether the stream has room for another order
	roomEvery = 500 * time.Millisecond
)

// differences lists where a server's replicas differ from the state.
type differences struct {
	missing []state.MarkStale
	lost    bool // the server has lost bytes for which it had given a receipt
	unknown map[lcfs.ChunkID]heldReplica
	other   map[lcfs.ChunkID]heldReplica // the state has a replica on the server, with another epoch or shard
	// the epochs of replicas that have replaced the state's replica after the backup from which the
	// masters were restored, and have no bytes that the state lacks
	successors map[lcfs.ChunkID]lcfs.Epoch
	// the epochs of the replicas that may lack their redo; see mayLackRedo
	incomplete map[lcfs.ChunkID]lcfs.Epoch
}

func newDifferences() *differences {
	return &differences{unknown: map[lcfs.ChunkID]heldReplica{}, other: map[lcfs.ChunkID]heldReplica{},
		successors: map[lcfs.ChunkID]lcfs.Epoch{}, incomplete: map[lcfs.ChunkID]lcfs.Epoch{}}
}

// findDifferences adds to d the replicas of closed chunks that the server lacks or that differ from
// the committed bytes, and the replicas that the state does not know. found holds the server's
// replicas in the given ranges, or in all ranges if ranges is nil.
func (i *inventory) findDifferences(found map[lcfs.ChunkID]heldReplica, ranges []uint64, d *differences) {
	all := i.c.all
	incarnation := all.term.Cluster().Incarnation
	newest := lcfs.Epoch(uint64(incarnation)<<48 | i.applied)
	i.eachChunk(ranges, func(chunk *state.Chunk) {
		h, has := found[chunk.ID]
		delete(found, chunk.ID)
		r := chunk.Replica(i.c.id)
		if r.State == state.ReplicaStale {
			// it became stale while the server was away; now it can be repaired or erased
			all.repair.CheckSoon(chunk.ID)
		}
		if h.mayLackRedo(chunk, r) {
			d.incomplete[chunk.ID] = h.epoch
		}
		if has && chunk.State == state.ChunkClosed && (h.epoch != r.Epoch || h.shard != r.Shard) {
			d.other[chunk.ID] = h
		}
		if h.epoch > r.Epoch && state.BeforeIncarnation(h.epoch, incarnation) && h.length <= chunk.Length {
			d.successors[chunk.ID] = h.epoch
		}
		if chunk.State != state.ChunkClosed || r.Epoch > newest {
			return
		}
		if !h.matchesRow(chunk, r) {
			d.missing = append(d.missing, state.MarkStale{Chunk: chunk.ID, Server: i.c.id, Epoch: r.Epoch})
			// a later epoch shows that a leader had the replica replaced
			d.lost = d.lost || r.State == state.ReplicaGood && h.epoch <= r.Epoch
		}
		// A chunk that was open when the server attached may have grown since. Finalizing the
		// replica shows whether it is complete.
		if r.State == state.ReplicaWriting && h.length < chunk.Synced && chunk.Changed < i.c.since.UnixNano() {
			d.lost = true
		}
	})
	maps.Copy(d.unknown, found)
}

// eachChunk calls f for each chunk that has a replica on the server, according to the state.
// ranges, in ascending order, selects the chunks; nil selects all.
func (i *inventory) eachChunk(ranges []uint64, f func(*state.Chunk)) {
	all := ranges == nil
	for next := lcfs.ChunkID(1); (all || len(ranges) > 0) && !i.c.Ended(); {
		if !all {
			next = max(next, meta.RangeStart(ranges[0]))
		}
		var page []state.Chunk
		i.view(func(v expectedReplicas) { page = v.ChunksOn(i.c.id, next-1, chunksPage) })
		for k := range page {
			next = page[k].ID + 1
			for !all && len(ranges) > 0 && ranges[0] < meta.RangeOf(page[k].ID) {
				ranges = ranges[1:]
			}
			if all || len(ranges) > 0 && ranges[0] == meta.RangeOf(page[k].ID) {
				f(&page[k])
			}
		}
		if len(page) < chunksPage {
			return
		}
	}
}

// resolveDifferences adopts, reinstates and completes replicas, opens the stream for orders, marks
// missing replicas STALE and has the server quarantine unknown replicas. If the server has lost
// bytes for which it had given a receipt, it must read back all its other replicas. If the stream
// ends meanwhile, the next inventory does the rest.
func (i *inventory) resolveDifferences(d *differences) {
	all := i.c.all
	if d == nil || !i.c.adoptReplicas(d) {
		return
	}
	if d = i.reinstateMissing(d); d == nil {
		return
	}
	for id, epoch := range d.incomplete { // before the orders of repair, as a chunk has only one
		if !i.c.completeFromRedo(id, epoch) {
			return
		}
	}
	if d.lost {
		i.c.push(&wire.Order{Body: &wire.Order_Distrust{Distrust: &wire.Distrust{}}})
	}
	all.mu.Lock()
	i.c.compared, i.c.successors = true, d.successors
	all.mu.Unlock()
	all.log.Info("chunkserver takes orders", "server", i.c.id)
	all.term.Wake()
	if len(d.missing) > 0 || len(d.unknown) > 0 {
		all.log.Warn("a chunkserver's replicas are not those that the masters know", "server", i.c.id, "missing",
			len(d.missing), "unknown", len(d.unknown))
	}
	for k := range d.missing {
		if i.c.Ended() {
			return
		}
		if _, err := all.term.Propose(&d.missing[k]); err != nil {
			all.log.Warn("replica not marked", "server", i.c.id, "chunk", d.missing[k].Chunk, "err", err)
		}
		all.repair.CheckSoon(d.missing[k].Chunk)
	}
	all.mu.Lock()
	i.c.marked = true
	all.mu.Unlock()
	all.term.Wake()
	for id, h := range d.unknown { // these come first, as they may be the last copies
		if i.c.Ended() {
			return
		}
		if k := all.readChunk(id); k.Replica(i.c.id) == nil && i.c.reuseReplica(&k, h) {
			delete(d.unknown, id)
		}
	}
	if !i.c.quarantineUnlessLacking(d.unknown) {
		return
	}
	all.mu.Lock()
	i.c.settled = true
	all.mu.Unlock()
	all.term.Go(func() { i.c.watchOffers(d.unknown) })
	i.c.rescueStrays()
}

// IsSettled reports whether the state has all that the server's inventory has shown, but for
// strays.
func (c *Stream) IsSettled() bool {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	return c.settled
}

// mayLackRedo reports whether h may lack bytes that only the masters have, and can safely get them.
// The case arises when the row r has got another epoch: the disk was away, or the masters were
// restored from a backup made while the chunk was open. No other order reaches such a replica. Its
// length proves nothing, as a power cut may keep a file's size and lose its content.
func (h heldReplica) mayLackRedo(c *state.Chunk, r *state.Replica) bool {
	if r.State != state.ReplicaStale && r.State != state.ReplicaCopying {
		return false
	}
	isStranded := c.State == state.ChunkClosed && c.Synced < c.Length
	isUnfinalized := h.state == meta.HeldWriting || h.state == meta.HeldFrozen
	// Finalizing cuts the file. The masters of another incarnation may have committed more of it.
	mayCutCommitted := h.length > c.Length && h.epoch>>48 != r.Epoch>>48
	return isStranded && isUnfinalized && !mayCutCommitted
}

// completeFromRedo has the server finalize its replica with this epoch. Repair then copies the
// chunk from that replica. completeFromRedo returns false if the stream ends first.
func (c *Stream) completeFromRedo(id lcfs.ChunkID, epoch lcfs.Epoch) bool {
	for {
		k := c.all.readChunk(id)
		if k.State != state.ChunkClosed || c.Finalize(&k, epoch) {
			return true
		}
		if !c.pause(roomEvery) {
			return false
		}
	}
}

// matchesRow reports whether the server's replica h is as good as the state's row r says.
func (h heldReplica) matchesRow(c *state.Chunk, r *state.Replica) bool {
	switch r.State {
	case state.ReplicaWriting: // finalizing checks the rest
		return h.epoch == r.Epoch
	case state.ReplicaGood:
		return h.epoch == r.Epoch && h.hasCommittedBytes(c) && (h.shard == r.Shard || h.shard == erasure.Whole)
	}
	return true
}

// hasCommittedBytes reports whether h is an intact replica or shard of the chunk's committed bytes.
func (h heldReplica) hasCommittedBytes(c *state.Chunk) bool {
	return h.state == meta.HeldGood && h.length == c.Length && h.root == rootPrefix(c.Root[:])
}

// quarantineReplica has the server set aside a replica that the state does not know. It deletes
// nothing: masters restored from a backup do not know the newer chunks. It returns false if the
// stream ends first; the next inventory then finds the replica again.
func (c *Stream) quarantineReplica(id lcfs.ChunkID, h heldReplica) bool {
	k := c.all.readChunk(id)
	if k.Replica(c.id) != nil { // placed since the comparison
		return true
	}
	for !c.sendOrder(id, order{epoch: h.epoch}, func() *wire.Order {
		return &wire.Order{Body: &wire.Order_Quarantine{Quarantine: &wire.Quarantine{Chunk: uint64(id),
			Epoch: uint64(h.epoch)}}}
	}) {
		if !c.pause(roomEvery) {
			return false
		}
	}
	return true
}

// pause waits, and returns false if the stream or the term ends first.
func (c *Stream) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-c.ended:
	case <-c.all.term.Done():
	}
	return false
}

// readChunk returns the row of a chunk, or the zero Chunk.
func (all *Servers) readChunk(id lcfs.ChunkID) (c state.Chunk) {
	all.term.View(func(v *state.View) { c, _ = v.Chunk(id) })
	return c
}

// reuseReplica places a new replica on the server if h is a whole replica of a closed chunk. Its
// disk was away, or it was copied after the backup from which the masters were restored. Repair
// builds the new replica from the bytes that are there.
//
// A returned replica becomes STALE: it serves reads, and is mended or trimmed as the chunk needs
// it. One of an earlier incarnation is always copied, because its erasure would put it into
// quarantine. So is a stray that has grown, because its chunk waits for that copy.
func (c *Stream) reuseReplica(k *state.Chunk, h heldReplica) bool {
	all := c.all
	isWhole := k.State == state.ChunkClosed && h.shard == erasure.Whole && h.length >= k.Length
	hasOtherBytes := h.state == meta.HeldGood && h.length == k.Length && !h.hasCommittedBytes(k)
	if !isWhole || hasOtherBytes {
		return false
	}
	if _, err := all.term.Propose(&state.AddReplica{Chunk: k.ID, Server: c.id}); lcfs.KindOf(err) == lcfs.Exist {
		return true // repair was quicker
	} else if err != nil {
		all.log.Warn("replica not taken over", "server", c.id, "chunk", k.ID, "err", err)
		return false
	}
	placed := all.readChunk(k.ID)
	isReturned := h.origin == nil && !state.BeforeIncarnation(h.epoch, all.term.Cluster().Incarnation)
	if r := placed.Replica(c.id); r != nil && isReturned {
		// if this fails, the replica is copied
		_, _ = all.term.Propose(&state.MarkStale{Chunk: k.ID, Server: c.id, Epoch: r.Epoch})
	}
	all.repair.CheckSoon(k.ID)
	all.term.Wake()
	return true
}
