package chunkservers

import (
	"maps"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// A stray is a shard from before a restore of the masters that its chunk's row cannot name. The
// chunk was open in the backup and has grown since, or the row has another code, or the shard is
// damaged. An outdated shard of a chunk that the leader lacks is a stray, too. Strays may be all
// that is left of the chunk. So they stay where they are until the row has replicas that give the
// chunk. If it has none, one stray grows into a whole replica, from which repair makes the others.

const (
	strayEvery = time.Second // least pause between two passes over a server's strays
	maxRescues = 4           // most copies and growths on a server beside which a stray starts to grow
)

// isStray reports whether the shard h has bytes of a chunk, while the row does not name that shard
// on the server.
func (h heldReplica) isStray(k *state.Chunk, server lcfs.ServerID) bool {
	r := k.Replica(server)
	named := r != nil && r.Shard == h.shard && h.origin.isCompatibleWith(originOf(k))
	return k.State == state.ChunkClosed && !named &&
		(h.length > k.Length || h.origin.isCompatibleWith(shardOrigin{k.Length, k.Root, h.origin.code}))
}

// mayNeedShard reports whether a shard that the row does not name is more than an outdated one.
func (all *Servers) mayNeedShard(k *state.Chunk, h heldReplica) bool {
	return state.BeforeIncarnation(h.epoch, all.term.Cluster().Incarnation) || all.lacksChunk(k)
}

// HasStray reports whether the server has a stray of a chunk.
func (c *Stream) HasStray(id lcfs.ChunkID) bool {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	_, has := c.strays[id]
	return has
}

// noteGrownStray ends the Grow of a stray, which has succeeded.
func (c *Stream) noteGrownStray(id lcfs.ChunkID, root uint64) {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if h, has := c.strays[id]; has {
		h.shard, h.state, h.root = erasure.Whole, meta.HeldGood, root
		c.strays[id] = h
	}
	delete(c.orders, id)
}

// rescueStrays looks after the server's strays until none is left or the stream ends.
func (c *Stream) rescueStrays() {
	for {
		began := time.Now()
		c.all.mu.Lock()
		strays := maps.Clone(c.strays)
		c.all.mu.Unlock()
		for id, h := range strays {
			if c.Ended() || !c.rescueStray(id, h) {
				return
			}
		}
		if len(strays) == 0 || !c.pause(max(strayEvery, 4*time.Since(began))) {
			return
		}
	}
}

// rescueStray takes the next step for one stray. It returns false if the stream ends.
func (c *Stream) rescueStray(id lcfs.ChunkID, h heldReplica) bool {
	// The row is read last: it must include all that the inventories of these servers have shown.
	present := c.all.serversWithCheckedInventory()
	k := c.all.readChunk(id)
	switch {
	case c.Grows(id):
	case k.State != state.ChunkClosed,
		k.Margin(func(r *state.Replica) bool { return r.State == state.ReplicaGood && present[r.Server] }) >= 0:
		c.all.mu.Lock()
		delete(c.strays, id)
		c.all.mu.Unlock()
		c.all.repair.CheckSoon(id)
		return c.quarantineReplica(id, h)
	case h.shard == erasure.Whole:
		c.recordGrownStray(&k, h)
	case c.Copying() < maxRescues:
		o := *h.origin
		if o.length == k.Length { // a damaged shard names no root
			o.root = k.Root
		}
		from, busy := c.all.gatherStrays(&k, o)
		enough := from.Margin(func(r *state.Replica) bool { return present[r.Server] }) >= 0
		if enough && !busy && o.root != (lcfs.Hash{}) {
			c.orderGrowth(from, order{epoch: h.epoch, rescues: true}, present)
		}
	}
	return true
}

// serversWithCheckedInventory returns the attached servers whose replicas are as the state says.
func (all *Servers) serversWithCheckedInventory() map[lcfs.ServerID]bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	out := map[lcfs.ServerID]bool{}
	for id, s := range all.byID {
		if s.stream != nil && s.stream.marked {
			out[id] = true
		}
	}
	return out
}

// gatherStrays returns the chunk as the strays of one origin know it, with those strays and with
// the row's replicas of the same origin. busy: a stray of the chunk grows, or has grown.
func (all *Servers) gatherStrays(k *state.Chunk, o shardOrigin) (from *state.Chunk, busy bool) {
	from = &state.Chunk{ID: k.ID, Header: k.Header, State: k.State, Length: o.length, Synced: o.length, Root: o.root,
		Code: o.code}
	all.mu.Lock()
	for id, s := range all.byID {
		if s.stream == nil {
			continue
		}
		if h, has := s.stream.strays[k.ID]; has && h.origin.isCompatibleWith(o) {
			busy = busy || h.shard == erasure.Whole || s.stream.orders[k.ID].isGrowing()
			from.Replicas = append(from.Replicas, state.Replica{Server: id, Epoch: h.epoch, State: state.ReplicaGood,
				Shard: h.shard})
		}
	}
	all.mu.Unlock()
	for _, r := range k.Replicas {
		if o == originOf(k) && r.Shard != erasure.Whole && from.Replica(r.Server) == nil {
			from.Replicas = append(from.Replicas, r)
		}
	}
	return from, busy
}

// recordGrownStray makes the row name a whole replica on the server, whose stray has grown.
func (c *Stream) recordGrownStray(k *state.Chunk, h heldReplica) {
	if wait := c.adoptReplica(k, h); wait != nil && wait() == nil {
		c.all.repair.CheckSoon(k.ID)
		return
	}
	r := k.Replica(c.id)
	if r != nil && r.State == state.ReplicaCopying && r.Shard != erasure.Whole {
		if _, err := c.all.term.Propose(&state.MarkStale{Chunk: k.ID, Server: c.id, Epoch: r.Epoch}); err == nil {
			r.State = state.ReplicaStale
		}
	}
	if r == nil || r.State == state.ReplicaStale {
		c.reuseReplica(k, h)
	}
}
