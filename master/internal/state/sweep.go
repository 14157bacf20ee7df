package state

import (
	"math"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// What concerns very many rows is done by many commands, so that others come between them. Each
// Sweep takes the next sweepStep rows of the first thing that is to be done; how far that has come
// is in the state.
const sweepStep = 500

// Turn is a chunkserver that has died, come back or left, while the chunks that it has are being
// told: those up to At have been.
type ServerTransition struct {
	Server lcfs.ServerID
	At     lcfs.ChunkID
	Was    bool // it counts as alive for the chunks behind At
	Is     bool // the same for the others
	Left   bool // its replicas are forgotten
}

func (u *ServerTransition) fields(c *codec) {
	str(c, &u.Server)
	u64(c, &u.At)
	c.flag(&u.Was)
	c.flag(&u.Is)
	c.flag(&u.Left)
}

func turnKey(s lcfs.ServerID) []byte { return key(tTurn, []byte(s)) }

// sweeper is the part of tx that does so.
type sweeper struct{ *tx }

// sweep does the next step. Result.More says that there is another one.
func (t sweeper) sweep() *Result {
	sys := &t.m.sys
	switch {
	case sys.Turns > 0:
		turn, _ := row(&t.reader, t.keys(key(tTurn), 1)[0], parse[ServerTransition])
		t.turnSome(&turn)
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
	return sys.format < indexedSys || sys.Indexed != math.MaxUint64 || sys.UsesTo != allExtents || sys.Turns > 0
}

// allExtents is behind the last extent that there can be.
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
		sys.UsesTo = meta.ExtentKey{Ino: lcfs.Ino(lastID(k[:len(k)-8])), Off: int64(lastID(k))}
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

// turn has what follows from a server's new state take effect in steps. If there are steps of an
// earlier change to come, those come first, and then turnSome finds that there is more to do.
func (t sweeper) turn(s *Server, was bool) {
	if t.get(turnKey(s.ID)) == nil {
		t.m.sys.Turns++
		t.putTurn(&ServerTransition{Server: s.ID, Was: was, Is: s.State == ServerAlive, Left: s.State == ServerLeft})
	}
}

// turnSome tells the next chunks that a server has of its new state.
func (t sweeper) turnSome(u *ServerTransition) {
	keys := t.rest(onServer(tHeld, u.Server), serverChunkKey(tHeld, u.Server, u.At+1))
	by := 0
	if u.Was != u.Is {
		if by = 1; u.Was {
			by = -1
		}
	}
	for _, k := range keys {
		c, _ := t.chunk(lcfs.ChunkID(lastID(k)))
		if r := c.Replica(u.Server); by != 0 && r.has() && c.State != ChunkDoomed {
			t.moveLive(&c, by)
		}
		if u.At = c.ID; u.Left || c.writing() { // one that is being written may be whole on all live ones now
			t.loaded[c.ID] = &c
		}
		if u.Left {
			t.forget(&c, u.Server)
		}
	}
	t.putTurn(u)
	if len(keys) == t.page {
		return
	}
	s, _ := t.server(u.Server)
	t.del(turnKey(u.Server))
	t.m.sys.Turns--
	if is := s.State == ServerAlive; is != u.Is || s.State == ServerLeft && !u.Left {
		t.turn(&s, u.Is)
	}
	clear(t.lives)
}

// Expected returns the totals as they will be once all chunks have been told which servers have
// died or left: those who wait until every chunk has its replicas would otherwise wait too little.
// It takes such a chunk for one of those with the most live replicas, and leaves out the range of
// ids that is being told.
func Expected(v *View) Counters {
	n := v.Counters()
	for _, u := range all(v.r, key(tTurn), parse[ServerTransition]) {
		if s, _ := v.Server(u.Server); s.State == ServerAlive {
			continue
		}
		untold, before := uint64(0), n.Chunks
		v.r.scan(onServer(tRangeSum, u.Server), nil, func(k, val []byte) bool {
			r, at := lastID(k), meta.RangeOf(u.At)
			if (r > at || u.At == 0) && u.Was || r < at && u.Is {
				untold += uint64(parsed(k, val, parse[HeldRange]).Good)
			}
			return true
		})
		for live := len(before) - 1; live > 0; live-- {
			some := min(untold, before[live])
			untold -= some
			n.Chunks[live] -= some
			n.Chunks[live-1] += some
		}
	}
	return n
}

func (t sweeper) putTurn(u *ServerTransition) {
	t.putRecord(turnKey(u.Server), u)
	clear(t.lives)
}

// moveLive gives a chunk one live replica more, or with by = -1 one less.
func (t sweeper) moveLive(c *Chunk, by int) {
	writing, good := t.live(c)
	was, is := min(writing+good, lcfs.MaxReplicas), min(writing+good+by, lcfs.MaxReplicas)
	if was == is {
		return
	}
	t.counters().Chunks[was]--
	t.counters().Chunks[is]++
	if t.indexed(c.ID) {
		t.del(classKey(Class(was), c.ID))
		t.put(classKey(Class(is), c.ID), present)
	}
}

// alive reports whether a server counts as alive for a chunk.
func (cs *chunkSet) alive(id lcfs.ServerID, chunk lcfs.ChunkID) bool {
	u := cs.lives[id]
	if u == nil {
		turn := ServerTransition{}
		if cs.m.sys.Turns > 0 {
			turn, _ = row(&cs.reader, turnKey(id), parse[ServerTransition])
		}
		if u = &turn; u.Server == "" {
			s, _ := cs.server(id)
			u.Was = s.State == ServerAlive
		}
		cs.lives[id] = u
	}
	return chunk <= u.At && u.Is || chunk > u.At && u.Was
}
