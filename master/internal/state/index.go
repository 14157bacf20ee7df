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

// indexed reports whether the chunk has its rows in the indexes of this file.
func (cs *chunkSet) indexed(id lcfs.ChunkID) bool {
	return cs.m.sys.format >= indexedSys && id <= cs.m.sys.Indexed
}

// dead returns the class of a chunk by its share of garbage, or 0.
func (c *Chunk) dead() Class {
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

// Dead returns the bytes of garbage in the chunk: bytes that no file or snapshot uses.
func (c *Chunk) Dead() int64 { return int64(c.Length) - c.Live - c.Kept }

func (c *Chunk) uneven() bool {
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
	return be.AppendUint64(key(tClass, []byte{byte(k)}), uint64(id))
}

// classify updates the chunk's class of garbage.
func (cs *chunkSet) classify(old, c *Chunk) {
	if was, is := old.dead(), c.dead(); was != is {
		if was != 0 {
			cs.del(classKey(was, c.ID))
		}
		if is != 0 {
			cs.put(classKey(is, c.ID), present)
		}
	}
}

// countLive adds a chunk to the counter and the class for its margin. by = -1 removes the chunk
// from both.
func (cs *chunkSet) countLive(c *Chunk, by int) {
	if c.State == 0 || c.State == ChunkDoomed {
		return
	}
	cs.countAt(c, cs.level(c, ""), by)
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
	u32(c, &h.Good)
	u32(c, &h.Other)
	u64(c, &h.Sum)
}

func rangeKey(s lcfs.ServerID, r uint64) []byte { return be.AppendUint64(onServer(tRangeSum, s), r) }

// hold adds a replica to its server's HeldRange and tOpenOn. by = -1 removes the replica.
func (cs *chunkSet) hold(c *Chunk, r *Replica, by int) {
	k := rangeKey(r.Server, meta.RangeOf(c.ID))
	h, _ := row(&cs.reader, k, parse[HeldRange])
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
		cs.flag(serverChunkKey(tOpenOn, r.Server, c.ID), by < 0, by > 0)
	}
}

// reindexHeld calls hold for the replicas that a command has changed.
func (cs *chunkSet) reindexHeld(old, c *Chunk) {
	same := old.State == c.State
	for i := range old.Replicas {
		r := &old.Replicas[i]
		if now := c.Replica(r.Server); !same || now == nil || *now != *r {
			cs.hold(old, r, -1)
		}
	}
	for i := range c.Replicas {
		r := &c.Replicas[i]
		if before := old.Replica(r.Server); !same || before == nil || *before != *r {
			cs.hold(c, r, 1)
		}
	}
	cs.flag(classKey(ClassUneven, c.ID), old.uneven(), c.uneven())
	cs.flag(classKey(ClassCoded, c.ID),
		old.Coded() && old.State == ChunkClosed, c.Coded() && c.State == ChunkClosed)
}

// indexChunk writes the index rows of a chunk that has none yet.
func (cs *chunkSet) indexChunk(c *Chunk) {
	none := &Chunk{ID: c.ID}
	cs.reindexHeld(none, c)
	cs.classify(none, c)
	if c.State != ChunkDoomed {
		cs.put(classKey(LevelClass(c.Rule(), cs.level(c, "")), c.ID), present)
	}
}

// usesKey returns the key that says that a window of a file has bytes in a chunk.
func usesKey(chunk lcfs.ChunkID, ino lcfs.Ino, window uint32) []byte {
	return be.AppendUint32(be.AppendUint64(idKey(tUses, uint64(chunk)), uint64(ino)), window)
}

// noteUse counts an extent, given by its key, among its window's extents in a chunk. by = -1
// removes the extent from the count.
func (cs *chunkSet) noteUse(key []byte, chunk lcfs.ChunkID, by int) {
	sys := &cs.m.sys
	at := extentKeyOf(key)
	if sys.format < indexedSys || at.Ino > sys.UsesTo.Ino || at.Ino == sys.UsesTo.Ino && at.Off > sys.UsesTo.Off {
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
