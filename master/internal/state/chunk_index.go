package state

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Class is a key in the index by which the leader finds chunks that need work. Every chunk that is
// not DOOMED is in the LevelClass of its rule and its margin plus 1. Without shards, that is its
// number of live replicas. A chunk may also be in the classes below.
type Class uint8

// The classes that are not a number of replicas.
const (
	ClassUneven     Class = 32 + iota // a replica is being copied or is stale
	ClassHalfDead                     // at least half of the chunk, and WorthIt bytes, are garbage
	ClassPartlyDead                   // the same for a tenth of the chunk, but less than half
	ClassCoded                        // a replica is a shard
	ClassHeld                         // the chunk exists only for backups

	classRuled Class = 64 // the first LevelClass of the rules other than 0
)

// WorthIt is the least garbage, in bytes, that puts a chunk into ClassHalfDead or ClassPartlyDead.
const WorthIt = 1 << 20

// isIndexed reports whether the chunk has its rows in the indexes of this file.
func (cs *chunkSet) isIndexed(id lcfs.ChunkID) bool {
	return cs.m.totals.format >= indexedFormat && id <= cs.m.totals.Indexed
}

// garbageClass returns the class of a chunk by its share of garbage, or 0.
func (c *Chunk) garbageClass() Class {
	if c.IsHeld() {
		return ClassHeld
	}
	if c.State != ChunkClosed || c.Synced < c.Length {
		return 0
	}
	switch n := c.Dead(); {
	case n < WorthIt:
		return 0
	case n >= int64(c.Length)/2:
		return ClassHalfDead
	case n >= int64(c.Length)/10:
		return ClassPartlyDead
	}
	return 0
}

// ChunkIDBefore returns the id after which the newest count chunks were opened.
func (v *View) ChunkIDBefore(count uint64) lcfs.ChunkID {
	next := v.r.m.totals.NextChunk
	return lcfs.ChunkID(v.r.withIncarnation(next - min(next, count+1)))
}

// Dead returns the bytes of garbage in the chunk: bytes that no file or snapshot uses.
func (c *Chunk) Dead() int64 { return int64(c.Length) - c.Live - c.Kept }

func (c *Chunk) hasCopyingOrStaleReplica() bool {
	if c.State == ChunkDoomed {
		return false
	}
	for _, r := range c.Replicas {
		if r.State == ReplicaCopying || r.State == ReplicaStale {
			return true
		}
	}
	return false
}

func classKey(k Class, id lcfs.ChunkID) []byte {
	return be.AppendUint64(tableKey(tClass, []byte{byte(k)}), uint64(id))
}

// updateGarbageClass updates the chunk's class of garbage.
func (cs *chunkSet) updateGarbageClass(old, c *Chunk) {
	if was, is := old.garbageClass(), c.garbageClass(); was != is {
		if was != 0 {
			cs.del(classKey(was, c.ID))
		}
		if is != 0 {
			cs.put(classKey(is, c.ID), present)
		}
	}
}

// countByMargin adds a chunk to the counter and the class for its margin. by = -1 removes the chunk
// from both.
func (cs *chunkSet) countByMargin(c *Chunk, by int) {
	if c.State == 0 || c.State == ChunkDoomed {
		return
	}
	cs.countAtLevel(c, cs.marginLevel(c, ""), by)
}

// HeldRange summarizes the replicas that the state expects on one server, for one range of chunk
// ids (meta.RangeOf).
type HeldRange struct {
	Range uint64
	Good  uint32 // GOOD replicas of closed chunks
	Other uint32 // all other replicas
	Sum   uint64 // over the replicas in Good, see meta.ReplicaSum
}

func (h *HeldRange) fields(c *codec) {
	u32Field(c, &h.Good)
	u32Field(c, &h.Other)
	u64Field(c, &h.Sum)
}

func rangeKey(s lcfs.ServerID, r uint64) []byte {
	return be.AppendUint64(serverPrefix(tRangeSum, s), r)
}

// indexReplica adds a replica to its server's HeldRange and tOpenOn. by = -1 removes the replica.
func (cs *chunkSet) indexReplica(c *Chunk, r *Replica, by int) {
	k := rangeKey(r.Server, meta.RangeOf(c.ID))
	h, _ := readRow(&cs.reader, k, parseRecord[HeldRange])
	if r.State == ReplicaGood && c.State == ChunkClosed {
		h.Good += uint32(by)
		h.Sum += uint64(by) * meta.ShardSum(meta.ReplicaSum(c.ID, r.Epoch, c.Length, c.Root), uint8(r.Shard))
	} else {
		h.Other += uint32(by)
	}
	if h.Good+h.Other == 0 {
		cs.del(k)
	} else {
		cs.putRecord(k, &h)
	}
	if c.State == ChunkOpen {
		cs.setFlagRow(serverChunkKey(tOpenOn, r.Server, c.ID), by < 0, by > 0)
	}
}

// reindexReplicas calls indexReplica for the replicas that a command has changed.
func (cs *chunkSet) reindexReplicas(old, c *Chunk) {
	same := old.State == c.State
	for i := range old.Replicas {
		r := &old.Replicas[i]
		if now := c.Replica(r.Server); !same || now == nil || *now != *r {
			cs.indexReplica(old, r, -1)
		}
	}
	for i := range c.Replicas {
		r := &c.Replicas[i]
		if before := old.Replica(r.Server); !same || before == nil || *before != *r {
			cs.indexReplica(c, r, 1)
		}
	}
	cs.setFlagRow(classKey(ClassUneven, c.ID), old.hasCopyingOrStaleReplica(), c.hasCopyingOrStaleReplica())
	cs.setFlagRow(classKey(ClassCoded, c.ID),
		old.Coded() && old.State == ChunkClosed, c.Coded() && c.State == ChunkClosed)
}

// indexChunk writes the index rows of a chunk that has none yet.
func (cs *chunkSet) indexChunk(c *Chunk) {
	none := &Chunk{ID: c.ID}
	cs.reindexReplicas(none, c)
	cs.updateGarbageClass(none, c)
	if c.State != ChunkDoomed {
		cs.put(classKey(LevelClass(c.Rule(), cs.marginLevel(c, "")), c.ID), present)
	}
}

// usesKey returns the key that says that a window of a file has bytes in a chunk.
func usesKey(chunk lcfs.ChunkID, ino lcfs.Ino, window uint32) []byte {
	return be.AppendUint32(be.AppendUint64(idKey(tUses, uint64(chunk)), uint64(ino)), window)
}

// indexExtent counts an extent, given by its key, among its window's extents in a chunk. by = -1
// removes the extent from the count.
func (cs *chunkSet) indexExtent(key []byte, chunk lcfs.ChunkID, by int) {
	totals := &cs.m.totals
	at := extentKeyOf(key)
	if totals.format < indexedFormat || at.Ino > totals.UsesTo.Ino ||
		at.Ino == totals.UsesTo.Ino && at.Off > totals.UsesTo.Off {
		return
	}
	k := usesKey(chunk, at.Ino, uint32(at.Off/lcfs.WindowSize))
	n, val := uint32(0), []byte(nil)
	if !cs.fresh || by < 0 {
		val = cs.get(k)
	} else if row := cs.m.gens[len(cs.m.gens)-1].nodes[string(k)]; row != nil {
		val = row.val
	}
	if len(val) > 0 {
		n = be.Uint32(val[1:])
	}
	if n += uint32(by); n == 0 {
		cs.del(k)
	} else {
		cs.put(k, be.AppendUint32([]byte{version}, n))
	}
}
