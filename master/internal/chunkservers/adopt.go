package chunkservers

import (
	"maps"
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

const adoptAtOnce = 256 // most adoptions on their way into the log, for one server

// adoptReplicas records the replicas that the server has made without a command of this log, and
// removes them from d. Shards that the state cannot record become strays. The server must not take
// orders yet, or repair could replace these replicas first. adoptReplicas returns false if the
// stream ends.
func (c *Stream) adoptReplicas(d *differences) bool {
	adopted, strays := map[lcfs.ChunkID]bool{}, map[lcfs.ChunkID]heldReplica{}
	for _, found := range []map[lcfs.ChunkID]heldReplica{d.other, d.unknown} {
		for ids := range slices.Chunk(slices.Sorted(maps.Keys(found)), adoptAtOnce) {
			waits := make([]func() error, len(ids))
			for n, id := range ids {
				k := c.all.readChunk(id)
				waits[n] = c.adoptReplica(&k, found[id])
			}
			for n, id := range ids {
				if h := found[id]; waits[n] != nil && waits[n]() == nil {
					adopted[id] = true
					delete(found, id)
					delete(d.successors, id)
					c.all.repair.CheckSoon(id)
				} else if h.origin != nil {
					if k := c.all.readChunk(id); h.isStray(&k, c.id) && c.all.mayNeedShard(&k, h) {
						strays[id] = h
						delete(found, id)
					}
				}
			}
			if c.Ended() || c.all.term.Over() {
				return false
			}
		}
	}
	d.missing = slices.DeleteFunc(d.missing, func(m state.MarkStale) bool { return adopted[m.Chunk] })
	if len(adopted)+len(strays) > 0 {
		c.all.log.Info("a chunkserver has replicas that the log lacks", "server", c.id, "adopted", len(adopted),
			"strays", len(strays))
	}
	c.all.mu.Lock()
	c.strays = strays
	c.all.mu.Unlock()
	return !c.Ended()
}

// adoptReplica submits the command that records h as the server's GOOD replica of a chunk. It
// returns nil if the state would refuse that command.
func (c *Stream) adoptReplica(k *state.Chunk, h heldReplica) (wait func() error) {
	cmd := &state.AdoptReplica{Chunk: k.ID, Server: c.id, Epoch: h.epoch, Shard: h.shard}
	if h.origin != nil {
		cmd.Code = h.origin.code
	}
	if k.State != state.ChunkClosed || !h.hasCommittedBytes(k) || h.shard != erasure.Whole && h.origin == nil ||
		!cmd.Follows(k, c.all.term.Cluster().Incarnation) {
		return nil
	}
	return c.all.term.Submit(cmd)
}
