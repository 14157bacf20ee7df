package chunkservers

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	chunksPage = 100 // looked at in one View: a range may have few on one server
	// between two looks whether there is room for an order
	roomEvery = 500 * time.Millisecond
)

// differences are what a server has otherwise than the state says.
type differences struct {
	missing []state.MarkStale
	lost    bool // it had given a receipt for some of what is missing
	unknown map[lcfs.ChunkID]held
}

// compare finds replicas of closed chunks that the server should have and has not, or not as they
// were committed, and those that nobody knows. found are the replicas that it has in some ranges,
// nil: in all.
func (i *inventory) compare(found map[lcfs.ChunkID]held, ranges []uint64, d *differences) {
	all := i.c.all
	newest := lcfs.Epoch(uint64(all.term.Cluster().Incarnation)<<48 | i.applied)
	i.eachChunk(ranges, func(chunk *state.Chunk) {
		h := found[chunk.ID]
		delete(found, chunk.ID)
		r := chunk.Replica(i.c.id)
		if r.State == state.ReplicaStale {
			// while the server was away; now it can be made whole or erased
			all.repair.CheckSoon(chunk.ID)
			i.complete(chunk, h)
		}
		if chunk.State != state.ChunkClosed || r.Epoch > newest {
			return
		}
		if !h.is(chunk, r) {
			d.missing = append(d.missing, state.MarkStale{Chunk: chunk.ID, Server: i.c.id, Epoch: r.Epoch})
			d.lost = d.lost || r.State == state.ReplicaGood
		}
		// What was open when the server attached may have grown since. Its finalizing
		// shows whether all is there.
		if r.State == state.ReplicaWriting && h.length < chunk.Synced && chunk.Changed < i.c.since.UnixNano() {
			d.lost = true
		}
	})
	for id, h := range found {
		d.unknown[id] = h
	}
}

// eachChunk calls f for the chunks that the state has on the server, those of some ranges in
// ascending order, or with nil all.
func (i *inventory) eachChunk(ranges []uint64, f func(*state.Chunk)) {
	all := ranges == nil
	for next := lcfs.ChunkID(1); (all || len(ranges) > 0) && !i.c.isOver(); {
		if !all {
			next = max(next, meta.RangeStart(ranges[0]))
		}
		var page []state.Chunk
		i.view(func(v expected) { page = v.ChunksOn(i.c.id, next-1, chunksPage) })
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

// conclude lets the server have orders, marks what is missing as STALE and has the server put aside
// what nobody knows. If it had given a receipt for any of what is missing, it has all
// others read back. If the stream ends meanwhile, the next inventory counts.
func (i *inventory) conclude(d *differences) {
	all := i.c.all
	if d == nil || i.c.isOver() {
		return
	}
	if d.lost {
		i.c.push(&wire.Order{Body: &wire.Order_Distrust{Distrust: &wire.Distrust{}}})
	}
	all.mu.Lock()
	i.c.compared = true
	all.mu.Unlock()
	all.log.Info("chunkserver takes orders", "server", i.c.id)
	all.term.Wake()
	if len(d.missing) > 0 || len(d.unknown) > 0 {
		all.log.Warn("a chunkserver's replicas are not those that the masters know", "server", i.c.id, "missing",
			len(d.missing), "unknown", len(d.unknown))
	}
	for k := range d.missing {
		if i.c.isOver() {
			return
		}
		if _, err := all.term.Propose(&d.missing[k]); err != nil {
			all.log.Warn("replica not marked", "server", i.c.id, "chunk", d.missing[k].Chunk, "err", err)
		}
		all.repair.CheckSoon(d.missing[k].Chunk)
	}
	all.term.Wake()
	i.quarantine(d.unknown)
}

// complete has the server add what only the masters have of a chunk, if they come from a backup
// that was made while it was open. No other order reaches such a replica (state.Restored). It
// is shorter than what was committed, so that nothing of it is cut off; the copies that the
// chunk gets are made from it.
func (i *inventory) complete(c *state.Chunk, h held) {
	if c.State == state.ChunkClosed && c.Synced < c.Length && h.length > 0 && h.length < c.Length &&
		uint16(h.epoch>>48) < i.c.all.term.Cluster().Incarnation {
		i.c.Finalize(c, h.epoch)
	}
}

// is reports whether h is as good as the state takes r to be.
func (h held) is(c *state.Chunk, r *state.Replica) bool {
	switch r.State {
	case state.ReplicaWriting: // its finalizing shows more
		return h.epoch == r.Epoch
	case state.ReplicaGood:
		return h.epoch == r.Epoch && h.state == meta.HeldGood && h.length == c.Length && h.root == rootMark(c.Root[:])
	}
	return true
}

// quarantine has the server put aside what the state does not know. Nothing is deleted: a restored
// master knows less than there is.
func (i *inventory) quarantine(unknown map[lcfs.ChunkID]held) {
	all := i.c.all
	for id, h := range unknown {
		var c state.Chunk
		all.term.View(func(v *state.View) { c, _ = v.Chunk(id) })
		if c.Replica(i.c.id) != nil || i.adopt(&c, h) { // placed since
			continue
		}
		for !i.c.order(id, false, func() *wire.Order {
			return &wire.Order{Body: &wire.Order_Quarantine{Quarantine: &wire.Quarantine{Chunk: uint64(id),
				Epoch: uint64(h.epoch)}}}
		}) {
			select {
			case <-time.After(roomEvery):
			case <-i.c.ended: // what is left comes again with the next inventory
				return
			case <-all.term.Done():
				return
			}
		}
	}
}

// adopt has a replica made anew from what is there: it was copied to the server after the backup
// that the masters come from.
func (i *inventory) adopt(c *state.Chunk, h held) bool {
	all := i.c.all
	if c.State != state.ChunkClosed || uint16(h.epoch>>48) >= all.term.Cluster().Incarnation ||
		h.length < c.Length || h.length == c.Length && h.root != rootMark(c.Root[:]) {
		return false
	}
	if _, err := all.term.Propose(&state.AddReplica{Chunk: c.ID, Server: i.c.id}); lcfs.KindOf(err) == lcfs.Exist {
		return true // repair was quicker
	} else if err != nil {
		all.log.Warn("replica not taken over", "server", i.c.id, "chunk", c.ID, "err", err)
		return false
	}
	all.repair.CheckSoon(c.ID)
	all.term.Wake()
	return true
}
