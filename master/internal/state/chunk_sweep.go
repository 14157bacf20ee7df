package state

import (
	"fmt"
	"math"
	"slices"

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
	stringField(c, &u.Server)
	u64Field(c, &u.At)
	c.boolField(&u.Was)
	c.boolField(&u.Is)
	c.boolField(&u.Left)
}

// isAliveFor reports whether the server counts as alive for a chunk.
func (u *ServerTransition) isAliveFor(chunk lcfs.ChunkID) bool {
	return chunk <= u.At && u.Is || chunk > u.At && u.Was
}

func transitionKey(s lcfs.ServerID) []byte { return tableKey(tTransition, []byte(s)) }

// sweeper is the part of tx that applies Sweep.
type sweeper struct{ *tx }

// runStep does the next step. Result.More reports whether work remains.
func (t sweeper) runStep() *Result {
	totals := &t.m.totals
	switch {
	case totals.Transitions > 0:
		u, _ := readRow(&t.reader, t.keysWithPrefix(tableKey(tTransition), 1)[0], parseRecord[ServerTransition])
		t.continueTransition(&u)
	case t.isRuleChangePending():
		stakes{&t.chunkSet}.continueRuleChange(t.page)
	case totals.format < indexedFormat:
		totals.format = indexedFormat
	case totals.Indexed != math.MaxUint64:
		t.indexChunks()
	case totals.UsesTo != allExtents:
		t.indexExtents()
	}
	return &Result{More: t.hasSweepWork()}
}

func (r *reader) hasSweepWork() bool {
	totals := &r.m.totals
	return totals.format < indexedFormat || totals.Indexed != math.MaxUint64 || totals.UsesTo != allExtents ||
		totals.Transitions > 0 || r.isRuleChangePending()
}

// sweepPosition describes how far all tasks are. Each step leads to a new position.
func (r *reader) sweepPosition() string {
	at := fmt.Append(nil, r.m.totals.format, r.m.totals.Indexed, r.m.totals.UsesTo)
	for _, tasks := range []table{tTransition, tRuleChange} {
		for _, k := range r.keysWithPrefix(tableKey(tasks), 1) {
			at = slices.Concat(at, k, r.get(k))
		}
	}
	return string(at)
}

// allExtents is greater than the key of any extent.
var allExtents = meta.ExtentKey{Ino: math.MaxUint64, Off: math.MaxInt64}

func (t sweeper) indexChunks() {
	totals := &t.m.totals
	keys := t.nextPageOfKeys(tableKey(tChunk), chunkKey(totals.Indexed+1))
	for _, k := range keys {
		c, _ := t.chunk(lcfs.ChunkID(idAtEndOfKey(k)))
		t.indexChunk(&c)
		totals.Indexed = c.ID
	}
	if len(keys) < t.page {
		totals.Indexed = math.MaxUint64
	}
}

func (t sweeper) indexExtents() {
	totals := &t.m.totals
	from := totals.UsesTo
	from.Off++
	keys := t.nextPageOfKeys(meta.Extents.All(), from.Key())
	for _, k := range keys {
		e := mustParse(k, t.get(k), meta.ParseExtent)
		totals.UsesTo = extentKeyOf(k)
		t.indexExtent(k, e.Chunk, 1)
	}
	if len(keys) < t.page {
		totals.UsesTo = allExtents
	}
}

// nextPageOfKeys returns the keys of the next step.
func (t sweeper) nextPageOfKeys(prefix, from []byte) (keys [][]byte) {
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
		t.m.totals.Transitions++
		t.putTransition(&ServerTransition{Server: s.ID, Was: was, Is: s.State == ServerAlive,
			Left: s.State == ServerLeft})
	}
}

// continueTransition updates the next chunks with a replica on the server.
func (t sweeper) continueTransition(u *ServerTransition) {
	keys := t.nextPageOfKeys(serverPrefix(tHeld, u.Server), serverChunkKey(tHeld, u.Server, u.At+1))
	for _, k := range keys {
		c, _ := t.chunk(lcfs.ChunkID(idAtEndOfKey(k)))
		if r := c.Replica(u.Server); u.Was != u.Is && r.Has() && c.State != ChunkDoomed {
			t.relevelAfterTransition(&c, u.Server)
		}
		if u.At = c.ID; u.Left || c.hasWritingReplica() { // all live replicas may be GOOD now
			t.loaded[c.ID] = &c
		}
		if u.Left {
			t.removeReplica(&c, u.Server)
		}
	}
	t.putTransition(u)
	if len(keys) == t.page {
		return
	}
	s, _ := t.server(u.Server)
	t.del(transitionKey(u.Server))
	t.m.totals.Transitions--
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
	transitions := readAllRows(v.r, tableKey(tTransition), parseRecord[ServerTransition])
	n.countNewReplicas(v, transitions, firstNew)
	for _, u := range transitions {
		if s, _ := v.Server(u.Server); s.State == ServerAlive {
			continue
		}
		untold := uint64(0)
		v.r.scan(serverPrefix(tRangeSum, u.Server), nil, func(k, val []byte) bool {
			r, at := idAtEndOfKey(k), meta.RangeOf(u.At)
			if (r > at || u.At == 0) && u.Was || r < at && u.Is {
				untold += uint64(mustParse(k, val, parseRecord[HeldRange]).Good)
			}
			return true
		})
		n.lowerLevels(untold)
	}
	return n
}

// countNewReplicas counts the replicas of new chunks that their servers' transitions have not
// reached. It reads no more chunks than one Sweep.
func (t *Tally) countNewReplicas(v *View, transitions []ServerTransition, firstNew map[lcfs.ServerID]lcfs.ChunkID) {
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
					alive = u.isAliveFor(c.ID) || raised && alive && here && c.ID >= first
				}
				return r.Has() && alive
			}))
		}
		if was, is := level(false), level(true); c.State != ChunkDoomed {
			t.moveBetweenLevels(c.Wanted(cluster.Settings), was, is, 1)
		}
	}
}

func (t sweeper) putTransition(u *ServerTransition) {
	t.putRecord(transitionKey(u.Server), u)
	clear(t.lives)
}

// relevelAfterTransition moves a chunk to the counter and class that it has once a server has died
// or come back.
func (t sweeper) relevelAfterTransition(c *Chunk, s lcfs.ServerID) {
	was, is := t.marginLevel(c, ""), t.marginLevel(c, s)
	if was == is {
		return
	}
	t.countAtLevel(c, was, -1)
	t.countAtLevel(c, is, 1)
	t.noteRaiseOrLoss(c, c, was, is)
}

// isServerAliveFor reports whether a server counts as alive for a chunk.
func (cs *chunkSet) isServerAliveFor(id lcfs.ServerID, chunk lcfs.ChunkID) bool {
	u := cs.lives[id]
	if u == nil {
		u = &ServerTransition{}
		if cs.m.totals.Transitions > 0 {
			*u, _ = readRow(&cs.reader, transitionKey(id), parseRecord[ServerTransition])
		}
		if u.Server == "" {
			s, _ := cs.server(id)
			u.Was = s.State == ServerAlive
		}
		cs.lives[id] = u
	}
	return u.isAliveFor(chunk)
}
