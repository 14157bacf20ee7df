package replicas

import (
	"maps"
	"slices"
	"time"

	"lcfs/internal/upkeep"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	mergeBytes  = lcfs.WindowSize // live bytes of a full batch
	mergeChunks = 1 << 16         // chunks of a full batch
	mergeAtOnce = 256             // most chunks in one request
	mergeRest   = 100             // after a scan in vain, the next one waits this many times as long as it took
)

// merger has the live bytes of wasteful chunks moved into new ones: of sparse chunks that the
// classes of garbage do not list, of small chunks, and of those that are too small for shards. It
// scans all chunks, and hands one batch after another to the mounts.
//
// Merging comes to rest: a scan moves nothing unless a batch wastes upkeep.LeastWaste or has enough
// bytes for shards, and one mount gets all small chunks of a batch. Only the compactor's goroutine
// uses the merger.
type merger struct {
	c     *compactor
	turn  int // chooses the mount; rises after a failure
	stuck setbacks[lcfs.ChunkID]
	next  time.Time // no scan begins before

	scan    chunkScan
	took    time.Duration // of the scan so far
	batches map[batchKey]*mergeBatch
}

// batchKey separates the chunks whose bytes would not land in one chunk, or move for another
// reason.
type batchKey struct {
	volume    lcfs.VolumeNumber
	rule      state.Rule
	forCoding bool
}

// mergeBatch lists chunks whose bytes move together.
type mergeBatch struct {
	chunks              []lcfs.ChunkID
	live, unused, waste int64
	follows             bool // an earlier batch of this scan has moved, and its new chunk is still open
}

func (b *mergeBatch) isFull() bool { return b.live >= mergeBytes || len(b.chunks) >= mergeChunks }

// scanAndMerge goes on with the scan, and merges a batch if one is ready. It reports whether the
// scan has more to do.
func (g *merger) scanAndMerge() (more bool) {
	if time.Now().Before(g.next) {
		return false
	}
	if g.scan.isOver() {
		g.scan, g.took = chunkScan{lists: []chunkList{listOfAllChunks()}}, 0
		g.batches = map[batchKey]*mergeBatch{}
		g.stuck.forgetOld()
	}
	began := time.Now()
	g.fillBatches()
	g.took += time.Since(began)
	inVain := g.scan.isOver()
	for _, forCoding := range []bool{true, false} { // a chunk may be in both kinds
		for key, b := range g.batches {
			if key.forCoding != forCoding || !g.isDue(key, b) {
				continue
			}
			isMoved := g.mergeBatch(key, b)
			*b, inVain = mergeBatch{follows: isMoved}, false
			if !isMoved {
				return false
			}
		}
	}
	if inVain {
		g.next = time.Now().Add(mergeRest * g.took)
	}
	return !g.scan.isOver()
}

func (g *merger) isDue(key batchKey, b *mergeBatch) bool {
	switch {
	case b.isFull():
		return true
	case !g.scan.isOver():
		return false
	case key.forCoding:
		return b.follows || b.live >= int64(g.c.m.cfg.CodingLeast)
	}
	return b.follows || b.waste >= upkeep.LeastWaste
}

// fillBatches adds the chunks of the next pages to the batches, until one is full.
func (g *merger) fillBatches() {
	m, now, mounted := g.c.m, g.c.m.takeSurvey(), g.c.m.mounts.WithWriters()
	codable := m.findCodableRules(&now)
	for n := 0; n < noPages && !g.scan.isOver() && !m.term.Over(); n++ {
		var page []state.Chunk
		before := g.scan
		m.term.View(func(v *state.View) { page, _ = g.scan.nextPage(v, term.PageSize) })
		for i := range page {
			c := &page[i]
			if !mounted[c.Volume] || g.stuck.isWaiting(c.ID) || !now.canRead(c) {
				continue
			}
			isFull := false
			if codable[c.Rule()] && isWorthMerging(c) && m.isMergeable(c) {
				isFull = g.addChunk(batchKey{c.Volume, c.Rule(), true}, c)
			}
			if !isWorthCompacting(c, false) && m.movePays(c) { // garbageScan has the others, at its pace
				isFull = g.addChunk(batchKey{c.Volume, c.Rule(), false}, c) || isFull
			}
			if isFull {
				g.scan = chunkScan{lists: before.lists, after: c.ID}
				return
			}
		}
	}
}

func (g *merger) addChunk(key batchKey, c *state.Chunk) (isFull bool) {
	b, bytes := g.batches[key], bytesOf(c)
	if b == nil {
		b = &mergeBatch{}
		g.batches[key] = b
	}
	b.chunks = append(b.chunks, c.ID)
	b.live, b.unused, b.waste = b.live+bytes.Live, b.unused+bytes.Unused(), b.waste+bytes.Waste()
	return b.isFull()
}

// findCodableRules returns the rules whose chunks can become shards now.
func (m *Manager) findCodableRules(now *survey) map[state.Rule]bool {
	if !now.Coding {
		return nil
	}
	var rules []state.Rule
	m.term.View(func(v *state.View) { rules = v.CountChunks().Rules })
	codable := map[state.Rule]bool{}
	for _, r := range rules {
		hindrance, _ := m.whyCodingIsHeldUp(now, now.Asks(r))
		codable[r] = hindrance == ""
	}
	return codable
}

// isWorthMerging reports whether a chunk's live bytes take no more room after moving, once the
// present snapshots are gone. Clones that share bytes would each get their own.
func isWorthMerging(c *state.Chunk) bool {
	return c.Kept == 0 && c.Live > 0 && c.Live <= int64(c.Length)
}

// mergeBatch has the mounts empty the chunks of a batch, and reports whether they did. The holders
// of the files' leases do that, unless the move pays only if the bytes land in few chunks.
func (g *merger) mergeBatch(key batchKey, b *mergeBatch) bool {
	m := g.c.m
	ask := func(r *wire.Compact) bool {
		if !key.forCoding {
			allowMoreRoom(r)
		}
		if key.forCoding || b.unused < b.live {
			return m.mounts.Merge(r, g.turn)
		}
		return m.mounts.Compact(r)
	}
	mustStop := func() bool { return !g.c.hasRoomForUpkeep() }
	for chunks := range slices.Chunk(b.chunks, mergeAtOnce) {
		asked := m.listSessions()
		if g.c.emptyChunks(chunks, ask, mustStop) {
			continue
		}
		// 'lcfs put' ends without a word, and the next mount may do better.
		hasStayed := slices.ContainsFunc(slices.Collect(maps.Keys(m.listSessions())),
			func(id lcfs.SessionID) bool { return asked[id] })
		if hasStayed && !mustStop() {
			g.postponeChunks(chunks)
		}
		return false
	}
	return true
}

func (m *Manager) listSessions() map[lcfs.SessionID]bool {
	all := map[lcfs.SessionID]bool{}
	m.term.View(func(v *state.View) {
		for _, s := range v.Sessions() {
			all[s.SID] = true
		}
	})
	return all
}

// postponeChunks keeps the chunks that are not empty out of the next scans, which try another
// mount.
func (g *merger) postponeChunks(chunks []lcfs.ChunkID) {
	g.turn++
	g.c.m.term.View(func(v *state.View) {
		for _, id := range chunks {
			if row, _ := v.Chunk(id); row.Live > 0 {
				g.stuck.postpone(id)
			}
		}
	})
}
