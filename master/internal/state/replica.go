package state

import (
	"math"
	"slices"

	"lcfs/pkg/lcfs"
)

func (t *tx) reportReplica(k *ReportReplica) *Result {
	c, r := t.placed(k.Chunk, k.Server, k.Epoch)
	switch {
	case r == nil || r.State == ReplicaErasing:
		return refuse(lcfs.NotFound, "no such replica")
	case c.State == ChunkOpen:
		return refuse(lcfs.Invalid, "the chunk is open")
	case k.Length == c.Length && k.Root == c.Root:
		r.State = ReplicaGood
	default:
		r.State = ReplicaStale
	}
	return &Result{}
}

func (t *tx) confirmErase(k *ConfirmErase) *Result {
	if c, r := t.placed(k.Chunk, k.Server, k.Epoch); r != nil && r.State == ReplicaErasing {
		t.forget(c, k.Server)
	}
	return &Result{}
}

func (t *tx) addReplica(k *AddReplica) *Result {
	return coder{t}.place(&PlaceReplica{Chunk: k.Chunk, Server: k.Server})
}

func (t *tx) markStale(k *MarkStale) *Result {
	c, r := t.placed(k.Chunk, k.Server, k.Epoch)
	if r == nil || r.State == ReplicaErasing || c.State != ChunkClosed {
		return refuse(lcfs.NotFound, "no such replica of a closed chunk")
	}
	r.State = ReplicaStale
	return &Result{}
}

func (t *tx) eraseReplica(k *EraseReplica) *Result {
	c, r := t.placed(k.Chunk, k.Server, k.Epoch)
	if r == nil || r.State == ReplicaErasing || c.State != ChunkClosed {
		return refuse(lcfs.NotFound, "no such replica of a closed chunk")
	}
	if c.Coded() {
		return refuse(lcfs.Invalid, "the chunk has shards") // a replica may have become one since its proof
	}
	if !(coder{t}).isSpare(c, r, func(p *Replica) bool { return slices.Contains(k.Proven, p.Server) }) {
		return refuse(lcfs.Invalid, "too few other replicas are proven")
	}
	t.erase(c, r)
	return &Result{}
}

func (t *tx) putServer(s *Server) *Result {
	old, ok := t.server(s.ID)
	if !ok || old.Role != s.Role || old.State == ServerLeft {
		return refuse(lcfs.NotFound, "no such server is enrolled")
	}
	if s.State == ServerEnrolled || s.State > ServerLeft {
		return refuse(lcfs.Invalid, "not a state to go to")
	}
	if s.State != ServerAlive || old.Boot != s.Boot {
		t.closeOn(s.ID)
	}
	was, is := old.State == ServerAlive, s.State == ServerAlive
	switch {
	case was == is && s.State != ServerLeft, s.Role != lcfs.RoleChunkserver: // no chunk changes
	case t.m.sys.format >= indexedSys:
		sweeper{t}.beginTransition(s, was)
	default:
		t.recount(s, was, is)
	}
	t.putRecord(key(tServer, []byte(s.ID)), s)
	clear(t.lives)
	return &Result{}
}

// closeOn closes the open chunks that have a replica on a server.
func (cs *chunkSet) closeOn(s lcfs.ServerID) {
	open := onServer(tOpenOn, s)
	if cs.m.sys.Indexed != math.MaxUint64 {
		open = key(tOpen)
	}
	for _, k := range cs.keys(open, math.MaxInt) {
		if c := cs.load(lcfs.ChunkID(lastID(k))); c.Replica(s) != nil {
			cs.close(c)
		}
	}
}

// recount does the work of a ServerTransition in one step, for a state without the indexes. The
// server's row still has the old state.
func (t *tx) recount(s *Server, was, is bool) {
	n := t.counters()
	for _, k := range t.keys(onServer(tHeld, s.ID), math.MaxInt) {
		c, _ := t.chunk(lcfs.ChunkID(lastID(k)))
		r := c.Replica(s.ID)
		if r.Has() && was != is && c.State != ChunkDoomed {
			n.Chunks[t.level(&c, "")]--
			n.Chunks[t.level(&c, s.ID)]++
		}
		if s.State == ServerLeft {
			t.forget(t.load(c.ID), s.ID)
		} else if c.writing() {
			t.load(c.ID) // all live replicas may be GOOD now
		}
	}
}
