package state

import (
	"math"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Work on very many rows is split into Sweep commands, so that other commands can run in between.
// Each Sweep handles the next sweepStep rows of the first unfinished task. The state records the
// progress.
const sweepStep = 500

// ServerTransition tracks a chunkserver that has died, come back or left, while the state updates
// the chunks with a replica there. The chunks up to At are up to date.
type ServerTransition struct {
	Server lcfs.ServerID
	At     lcfs.ChunkID
	Was    bool // the server counts as alive for the chunks above At
	Is     bool // the server counts as alive for the chunks up to At
	Left   bool // the sweep removes the server's replicas
}

func (u *ServerTransition) fields(c *codec) {
	str(c, &u.Server)
	u64(c, &u.At)
	c.flag(&u.Was)
	c.flag(&u.Is)
	c.flag(&u.Left)
}

// counts reports whether the server counts as alive for a chunk.
func (u *ServerTransition) counts(chunk lcfs.ChunkID) bool {
	return chunk <= u.At && u.Is || chunk > u.At && u.Was
}

func transitionKey(s lcfs.ServerID) []byte { return key(tTransition, []byte(s)) }

// sweeper is the part of tx that applies Sweep.
type sweeper struct{ *tx }

// sweep does the next step. Result.More reports whether work remains.
func (t sweeper) sweep() *Result {
	sys := &t.m.sys
	switch {
	case sys.Transitions > 0:
		u, _ := row(&t.reader, t.keys(key(tTransition), 1)[0], parse[ServerTransition])
		t.continueTransition(&u)
	case t.rulesChanging():
		stakes{&t.chunkSet}.continueChange(t.page)
	case sys.format < indexedSys:
		sys.format = indexedSys
	case sys.Indexed != math.MaxUint64:
		t.indexChunks()
	case sys.UsesTo != allExtents:
		t.indexUses()
	}
	return &Result{More: t.sweeping()}
}

func (r *reader) sweeping() bool {
	sys := &r.m.sys
	return sys.format < indexedSys || sys.Indexed != math.MaxUint64 || sys.UsesTo != allExtents ||
		sys.Transitions > 0 || r.rulesChanging()
}

// allExtents is greater than the key of any extent.
var allExtents = meta.ExtentKey{Ino: math.MaxUint64, Off: math.MaxInt64}

func (t sweeper) indexChunks() {
	sys := &t.m.sys
	keys := t.rest(key(tChunk), chunkKey(sys.Indexed+1))
	for _, k := range keys {
		c, _ := t.chunk(lcfs.ChunkID(lastID(k)))
		t.indexChunk(&c)
		sys.Indexed = c.ID
	}
	if len(keys) < t.page {
		sys.Indexed = math.MaxUint64
	}
}

func (t sweeper) indexUses() {
	sys := &t.m.sys
	from := sys.UsesTo
	from.Off++
	keys := t.rest(meta.Extents.All(), from.Key())
	for _, k := range keys {
		e := parsed(k, t.get(k), meta.ParseExtent)
		sys.UsesTo = extentKeyOf(k)
		t.noteUse(k, e.Chunk, 1)
	}
	if len(keys) < t.page {
		sys.UsesTo = allExtents
	}
}

// rest returns the keys of the next step.
func (t sweeper) rest(prefix, from []byte) (keys [][]byte) {
	t.scan(prefix, from, func(key, _ []byte) bool {
		keys = append(keys, append([]byte(nil), key...))
		return len(keys) < t.page
	})
	return keys
}

// beginTransition starts to update a server's chunks for its new state. If an earlier transition is
// under way, continueTransition finishes that first and then starts the next one.
func (t sweeper) beginTransition(s *Server, was bool) {
	if t.get(transitionKey(s.ID)) == nil {
		t.m.sys.Transitions++
		t.putTransition(&ServerTransition{Server: s.ID, Was: was, Is: s.State == ServerAlive,
			Left: s.State == ServerLeft})
	}
}

// continueTransition updates the next chunks with a replica on the server.
func (t sweeper) continueTransition(u *ServerTransition) {
	keys := t.rest(onServer(tHeld, u.Server), serverChunkKey(tHeld, u.Server, u.At+1))
	for _, k := range keys {
		c, _ := t.chunk(lcfs.ChunkID(lastID(k)))
		if r := c.Replica(u.Server); u.Was != u.Is && r.Has() && c.State != ChunkDoomed {
			t.moveLive(&c, u.Server)
		}
		if u.At = c.ID; u.Left || c.writing() { // all live replicas may be GOOD now
			t.loaded[c.ID] = &c
		}
		if u.Left {
			t.forget(&c, u.Server)
		}
	}
	t.putTransition(u)
	if len(keys) == t.page {
		return
	}
	s, _ := t.server(u.Server)
	t.del(transitionKey(u.Server))
	t.m.sys.Transitions--
	if is := s.State == ServerAlive; is != u.Is || s.State == ServerLeft && !u.Left {
		t.beginTransition(&s, u.Is)
	}
	clear(t.lives)
}

// ExpectedTally returns the counts as they will be after the transitions of all dead and departed
// servers. Without it, a caller that waits for all chunks to have their replicas would stop too
// early. The result is an estimate: it assumes that the affected chunks have the most live
// replicas, and it ignores the range of ids that a transition is in.
//
// firstNew has, for each connected server, View.NextChunk as of its arrival. The server counts at
// once for those chunks, or data that is written just now would seem to lack a replica.
func (v *View) ExpectedTally(firstNew map[lcfs.ServerID]lcfs.ChunkID) Tally {
	n := v.CountChunks()
	transitions := all(v.r, key(tTransition), parse[ServerTransition])
	n.raiseNew(v, transitions, firstNew)
	for _, u := range transitions {
		if s, _ := v.Server(u.Server); s.State == ServerAlive {
			continue
		}
		untold := uint64(0)
		v.r.scan(onServer(tRangeSum, u.Server), nil, func(k, val []byte) bool {
			r, at := lastID(k), meta.RangeOf(u.At)
			if (r > at || u.At == 0) && u.Was || r < at && u.Is {
				untold += uint64(parsed(k, val, parse[HeldRange]).Good)
			}
			return true
		})
		n.lower(untold)
	}
	return n
}

// raiseNew counts the replicas of new chunks that their servers' transitions have not reached. It
// reads no more chunks than one Sweep.
func (t *Tally) raiseNew(v *View, transitions []ServerTransition, firstNew map[lcfs.ServerID]lcfs.ChunkID) {
	changing, chunks, left := map[lcfs.ServerID]ServerTransition{}, map[lcfs.ChunkID]Chunk{}, sweepStep
	for _, u := range transitions {
		changing[u.Server] = u
		if first, ok := firstNew[u.Server]; ok {
			for _, c := range v.ChunksOn(u.Server, first-1, left) {
				chunks[c.ID] = c
				left--
			}
		}
	}
	cluster, _ := v.Cluster()
	for _, c := range chunks {
		level := func(raised bool) int {
			return min(lcfs.MaxReplicas, 1+c.Margin(func(r *Replica) bool {
				s, _ := v.Server(r.Server)
				alive := s.State == ServerAlive
				if u, ok := changing[r.Server]; ok {
					first, here := firstNew[r.Server]
					alive = u.counts(c.ID) || raised && alive && here && c.ID >= first
				}
				return r.Has() && alive
			}))
		}
		if was, is := level(false), level(true); c.State != ChunkDoomed {
			t.move(c.Wanted(cluster.Settings), was, is, 1)
		}
	}
}

func (t sweeper) putTransition(u *ServerTransition) {
	t.putRecord(transitionKey(u.Server), u)
	clear(t.lives)
}

// moveLive moves a chunk to the counter and class that it has once a server has died or come back.
func (t sweeper) moveLive(c *Chunk, s lcfs.ServerID) {
	was, is := t.level(c, ""), t.level(c, s)
	if was == is {
		return
	}
	t.countAt(c, was, -1)
	t.countAt(c, is, 1)
}

// alive reports whether a server counts as alive for a chunk.
func (cs *chunkSet) alive(id lcfs.ServerID, chunk lcfs.ChunkID) bool {
	u := cs.lives[id]
	if u == nil {
		u = &ServerTransition{}
		if cs.m.sys.Transitions > 0 {
			*u, _ = row(&cs.reader, transitionKey(id), parse[ServerTransition])
		}
		if u.Server == "" {
			s, _ := cs.server(id)
			u.Was = s.State == ServerAlive
		}
		cs.lives[id] = u
	}
	return u.counts(chunk)
}
