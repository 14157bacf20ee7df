package state

import (
	"maps"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// chunkSet holds the chunks that a command changes in memory. Once the command is accepted,
// saveChunk writes each chunk and updates its indexes, totals and erase orders.
type chunkSet struct {
	writer
	now    int64                               // time of the log entry
	loaded map[lcfs.ChunkID]*Chunk             // by the current command; see tx.applyOrUndo
	used   lcfs.ChunkID                        // of the extent last given to countLiveBytes
	cuts   map[removedExtent]bool              // by the current commit; see markMovedChunks
	fresh  bool                                // the command creates the inode of the next extents
	lives  map[lcfs.ServerID]*ServerTransition // cache of alive
	kept   map[keptOrigin]int64                // the current command's changes of totals.Kept
}

// withIncarnation joins the incarnation and a counter to a chunk id or an epoch.
func (r *reader) withIncarnation(n uint64) uint64 {
	c, _ := r.cluster()
	return uint64(c.Incarnation)<<48 | n&(1<<48-1)
}

// loadChunk returns a chunk for changing, or nil. All calls in one command return the same pointer.
func (cs *chunkSet) loadChunk(id lcfs.ChunkID) *Chunk {
	if c := cs.loaded[id]; c != nil {
		return c
	}
	c, ok := cs.chunk(id)
	if !ok {
		return nil
	}
	cs.loaded[id] = &c
	return &c
}

// loadReplicaWithEpoch returns a chunk and its replica on a server, if the replica has this epoch.
// A report about a replica with another epoch is outdated.
func (cs *chunkSet) loadReplicaWithEpoch(id lcfs.ChunkID, s lcfs.ServerID, e lcfs.Epoch) (*Chunk, *Replica) {
	if c := cs.loadChunk(id); c != nil {
		if r := c.Replica(s); r != nil && r.Epoch == e {
			return c, r
		}
	}
	return nil, nil
}

// marginLevel returns the chunk's margin on the servers that are not dead, plus 1: its index in
// Counters.Chunks. The server flipped, if any, counts as alive if it is dead, and the reverse.
func (cs *chunkSet) marginLevel(c *Chunk, flipped lcfs.ServerID) int {
	margin := c.Margin(func(r *Replica) bool {
		return r.Has() && cs.isServerAliveFor(r.Server, c.ID) != (r.Server == flipped)
	})
	return min(margin+1, lcfs.MaxReplicas)
}

// countLiveBytes adds an extent to the live bytes of its chunk; by = -1 subtracts the extent. It
// returns the chunk, or nil if the chunk does not exist.
func (cs *chunkSet) countLiveBytes(e *meta.Extent, by int64) *Chunk {
	c := cs.loadChunk(e.Chunk)
	cs.used = e.Chunk
	if c != nil {
		c.Live += by * cs.weigh(e)
	}
	return c
}

func (cs *chunkSet) markClosed(c *Chunk) {
	if c.State == ChunkOpen {
		c.State, c.Changed = ChunkClosed, cs.now
	}
}

// saveLoaded saves all chunks that the command has loaded, in the same order on all masters. The
// order matters because several chunks can change the same row, and the state's checksum counts
// every intermediate value.
func (cs *chunkSet) saveLoaded() {
	if len(cs.loaded) < 2 {
		for _, c := range cs.loaded {
			cs.saveChunk(c)
		}
		return
	}
	for _, id := range slices.Sorted(maps.Keys(cs.loaded)) {
		cs.saveChunk(cs.loaded[id])
	}
}

// saveChunk puts a chunk that the command has loaded, and updates everything that depends on it.
func (cs *chunkSet) saveChunk(c *Chunk) {
	if c.IsHeld() {
		cs.holdOrDoom(c)
	}
	if c.State == ChunkClosed && (c.Synced < c.Length || c.hasWritingReplica()) {
		cs.dropRedoIfFinalized(c)
	}
	old, _ := cs.chunk(c.ID)
	cs.addToTotals(&old, -1)
	// seldom, as chunks mostly grow
	if c.State != old.State || !slices.Equal(c.Replicas, old.Replicas) || c.Rule() != old.Rule() {
		cs.countByMargin(&old, -1)
		cs.countByMargin(c, 1)
		cs.noteRaiseOrLoss(&old, c, cs.marginLevel(&old, ""), cs.marginLevel(c, ""))
		cs.updateIndexes(&old, c)
		if cs.isIndexed(c.ID) {
			cs.reindexReplicas(&old, c)
		}
	}
	if cs.isIndexed(c.ID) {
		cs.updateGarbageClass(&old, c)
	}
	if c.State == ChunkDoomed && len(c.Replicas) == 0 {
		cs.del(chunkKey(c.ID))
		return
	}
	cs.addToTotals(c, 1)
	cs.putRecord(chunkKey(c.ID), c)
}

// doomChunk marks a chunk that no file, snapshot or backup needs as DOOMED, and orders its replicas
// erased.
func (cs *chunkSet) doomChunk(c *Chunk) {
	c.State, c.Changed = ChunkDoomed, cs.now
	cs.dropRedo(c, math.MaxUint32)
	for i := range c.Replicas {
		cs.orderErase(c, &c.Replicas[i])
	}
}

// removeReplica removes the replica of a chunk on a server.
func (cs *chunkSet) removeReplica(c *Chunk, s lcfs.ServerID) {
	if c.Replica(s).State == ReplicaErasing {
		cs.del(serverChunkKey(tErase, s, c.ID))
	}
	c.Replicas = slices.DeleteFunc(c.Replicas, func(r Replica) bool { return r.Server == s })
	c.dropUnusedCode()
}

func (cs *chunkSet) orderErase(c *Chunk, r *Replica) {
	if r.State == ReplicaErasing {
		return
	}
	r.State = ReplicaErasing
	h, err := seal.ParseHeader(c.Header[:])
	if err != nil {
		panicCorruptRow(chunkKey(c.ID), err)
	}
	cluster, _ := cs.cluster()
	cs.putRecord(serverChunkKey(tErase, r.Server, c.ID), &EraseOrder{Server: r.Server, Chunk: c.ID, Salt: h.Salt,
		Epoch: r.Epoch,
		After: cs.now + cluster.Settings.EraseAfter})
}

// Has reports whether the replica should have all committed bytes, as far as the masters know.
func (r *Replica) Has() bool { return r.State == ReplicaWriting || r.State == ReplicaGood }

func (c *Chunk) hasWritingReplica() bool {
	return slices.ContainsFunc(c.Replicas, func(r Replica) bool { return r.State == ReplicaWriting })
}

// dropRedoIfFinalized drops the redo of a closed chunk once all live replicas are GOOD. A WRITING
// replica on a server that is not alive becomes STALE, because its redo is gone. The server's own
// row decides here, not its ServerTransition: a server that has just come back already holds new
// chunks, while the transition has not reached them.
func (cs *chunkSet) dropRedoIfFinalized(c *Chunk) {
	good := false
	for _, r := range c.Replicas {
		if s, _ := cs.server(r.Server); s.State != ServerAlive {
			continue
		}
		if r.State == ReplicaWriting {
			return
		}
		good = good || r.State == ReplicaGood
	}
	if !good {
		return
	}
	for i := range c.Replicas {
		if c.Replicas[i].State == ReplicaWriting {
			c.Replicas[i].State = ReplicaStale
		}
	}
	cs.dropRedo(c, c.Length)
}

// dropRedo raises S to upTo and drops the redo below it.
func (cs *chunkSet) dropRedo(c *Chunk, upTo uint32) {
	if upTo <= c.Synced {
		return
	}
	type piece struct{ key, val []byte }
	var pieces []piece // none begins below S
	cs.scanRange(redoKey(c.ID, c.Synced), redoKey(c.ID, upTo), func(key, val []byte) bool {
		pieces = append(pieces, piece{slices.Clone(key), val})
		return true
	})
	c.Synced = min(upTo, c.Length)
	for _, p := range pieces {
		cs.del(p.key)
		off, data := be.Uint32(p.key[len(p.key)-4:]), p.val[1:]
		if n := upTo - off; int64(n) < int64(len(data)) {
			cs.put(redoKey(c.ID, upTo), append([]byte{version}, data[n:]...))
		}
	}
}

// redoBytes returns the number of bytes that the masters hold of a chunk: the committed bytes
// behind the header that are not synced.
func (c *Chunk) redoBytes() int64 {
	if c.State == ChunkDoomed {
		return 0
	}
	return c.byteState().Redo()
}

// snapshotOnlyBytes returns the bytes of a chunk that only snapshots need. The extents of snapshots
// may overlap, so the result is capped at the bytes that no file uses.
func (c *Chunk) snapshotOnlyBytes() int64 { return min(c.Kept, max(0, int64(c.Length)-c.Live)) }

func (c *Chunk) byteState() meta.Bytes {
	return meta.Bytes{Length: c.Length, Synced: c.Synced, Root: c.Root}
}

// addToTotals adds a chunk's bytes to the totals; by = -1 subtracts them.
func (cs *chunkSet) addToTotals(c *Chunk, by int64) {
	n := cs.counters()
	n.Live += by * c.Live
	n.Redo += by * c.redoBytes()
	if bytes := by * c.snapshotOnlyBytes(); bytes != 0 {
		cs.m.totals.Kept += bytes
		cs.kept[c.keptOrigin()] += bytes
	}
}

// updateIndexes updates the indexes tOpen, tUnfin and tHeld.
func (cs *chunkSet) updateIndexes(old, c *Chunk) {
	cs.setFlagRow(openKey(c.Session, c.ID), old.State == ChunkOpen, c.State == ChunkOpen)
	cs.setFlagRow(idKey(tUnfin, uint64(c.ID)), old.State == ChunkClosed && old.hasWritingReplica(),
		c.State == ChunkClosed && c.hasWritingReplica())
	for _, r := range old.Replicas {
		if c.Replica(r.Server) == nil {
			cs.del(serverChunkKey(tHeld, r.Server, c.ID))
		}
	}
	for _, r := range c.Replicas {
		cs.setFlagRow(serverChunkKey(tHeld, r.Server, c.ID), old.Replica(r.Server) != nil, true)
	}
}
