package state

import (
	"math"
	"slices"

	"lcfs/pkg/lcfs"
)

func (t *tx) reportReplica(k *ReportReplica) *Result {
	c, r := t.loadReplicaWithEpoch(k.Chunk, k.Server, k.Epoch)
	switch {
	case r == nil || r.State == ReplicaErasing:
		return refuseCommand(lcfs.NotFound, "no such replica")
	case c.State == ChunkOpen:
		return refuseCommand(lcfs.Invalid, "the chunk is open")
	case k.Length == c.Length && k.Root == c.Root:
		r.State = ReplicaGood
	default:
		r.State = ReplicaStale
	}
	return &Result{}
}

func (t *tx) confirmErase(k *ConfirmErase) *Result {
	if c, r := t.loadReplicaWithEpoch(k.Chunk, k.Server, k.Epoch); r != nil && r.State == ReplicaErasing {
		t.removeReplica(c, k.Server)
	}
	return &Result{}
}

func (t *tx) addReplica(k *AddReplica) *Result {
	return replicaChanger{t}.placeReplica(&PlaceReplica{Chunk: k.Chunk, Server: k.Server})
}

func (t *tx) markStale(k *MarkStale) *Result {
	c, r := t.loadReplicaWithEpoch(k.Chunk, k.Server, k.Epoch)
	if r == nil || r.State == ReplicaErasing || c.State != ChunkClosed {
		return refuseCommand(lcfs.NotFound, "no such replica of a closed chunk")
	}
	r.State = ReplicaStale
	return &Result{}
}

func (t *tx) eraseReplica(k *EraseReplica) *Result {
	c, r := t.loadReplicaWithEpoch(k.Chunk, k.Server, k.Epoch)
	if r == nil || r.State == ReplicaErasing || c.State != ChunkClosed {
		return refuseCommand(lcfs.NotFound, "no such replica of a closed chunk")
	}
	if c.Coded() {
		return refuseCommand(lcfs.Invalid, "the chunk has shards") // a replica may have become one since its proof
	}
	if !(replicaChanger{t}).isSurplus(c, r, func(p *Replica) bool { return slices.Contains(k.Proven, p.Server) }) {
		return refuseCommand(lcfs.Invalid, "too few other replicas are proven")
	}
	t.orderErase(c, r)
	return &Result{}
}

func (t *tx) putServer(s *Server) *Result {
	old, ok := t.server(s.ID)
	if !ok || old.Role != s.Role || old.State == ServerLeft {
		return refuseCommand(lcfs.NotFound, "no such server is enrolled")
	}
	if s.State == ServerEnrolled || s.State > ServerLeft {
		return refuseCommand(lcfs.Invalid, "not a state to go to")
	}
	if s.State != ServerAlive || old.Boot != s.Boot {
		t.closeChunksOnServer(s.ID)
	}
	was, is := old.State == ServerAlive, s.State == ServerAlive
	switch {
	case was == is && s.State != ServerLeft, s.Role != lcfs.RoleChunkserver: // no chunk changes
	case t.m.totals.format >= indexedFormat:
		sweeper{t}.beginTransition(s, was)
	default:
		t.recountServerChunks(s, was, is)
	}
	t.putRecord(tableKey(tServer, []byte(s.ID)), s)
	clear(t.lives)
	return &Result{}
}

// closeChunksOnServer closes the open chunks that have a replica on a server.
func (cs *chunkSet) closeChunksOnServer(s lcfs.ServerID) {
	open := serverPrefix(tOpenOn, s)
	if cs.m.totals.Indexed != math.MaxUint64 {
		open = tableKey(tOpen)
	}
	for _, k := range cs.keysWithPrefix(open, math.MaxInt) {
		if c := cs.loadChunk(lcfs.ChunkID(idAtEndOfKey(k))); c.Replica(s) != nil {
			cs.markClosed(c)
		}
	}
}

// recountServerChunks does the work of a ServerTransition in one step, for a state without the
// indexes. The server's row still has the old state.
func (t *tx) recountServerChunks(s *Server, was, is bool) {
	n := t.counters()
	for _, k := range t.keysWithPrefix(serverPrefix(tHeld, s.ID), math.MaxInt) {
		c, _ := t.chunk(lcfs.ChunkID(idAtEndOfKey(k)))
		r := c.Replica(s.ID)
		if r.Has() && was != is && c.State != ChunkDoomed {
			n.Chunks[t.marginLevel(&c, "")]--
			n.Chunks[t.marginLevel(&c, s.ID)]++
		}
		if s.State == ServerLeft {
			t.removeReplica(t.loadChunk(c.ID), s.ID)
		} else if c.hasWritingReplica() {
			t.loadChunk(c.ID) // all live replicas may be GOOD now
		}
	}
}
