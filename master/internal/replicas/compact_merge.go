package replicas

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	mergeBytes  = lcfs.WindowSize // live bytes of a full batch
	mergeChunks = 1 << 16         // chunks of a full batch
	mergeAtOnce = 256             // most chunks in one request
	// A chunk that a mount has failed to empty is left out for mergeAgain, and four times as long
	// after each further failure.
	mergeAgain = time.Minute
	mergeRest  = 100 // after a scan in vain, the next one waits this many times as long as it took
)

// merger has the live bytes of small chunks moved into large ones, which can become shards. It
// scans all chunks, and hands one batch after another to a mount, which appends them all to its
// open chunk for resealed bytes.
//
// Merging comes to rest: a scan moves nothing unless it finds enough bytes for a chunk that can be
// coded, one mount gets all of them, and chunks that do not empty are left out for longer and
// longer. Only the compactor's goroutine uses the merger.
type merger struct {
	c     *compactor
	turn  int // chooses the mount; rises after a failure
	stuck map[lcfs.ChunkID]setback
	next  time.Time // no scan begins before

	// A scan takes only the chunks that have this rule, as mounts keep other bytes apart.
	rule state.Rule

	scan    chunkScan
	took    time.Duration                     // of the scan so far
	batches map[lcfs.VolumeNumber]*mergeBatch // a chunk has the bytes of one volume
}

// setback says until when a chunk is left out, and how long that pause is.
type setback struct {
	until time.Time
	pause time.Duration
}

// mergeBatch lists small chunks whose bytes move together.
type mergeBatch struct {
	chunks  []lcfs.ChunkID
	live    int64
	follows bool // an earlier batch of this scan has moved, and its new chunk is still open
}

func (b *mergeBatch) isFull() bool { return b.live >= mergeBytes || len(b.chunks) >= mergeChunks }

// scanAndMerge goes on with the scan, and merges a batch if one is ready. It reports whether the
// scan has more to do.
func (g *merger) scanAndMerge() (more bool) {
	if time.Now().Before(g.next) || !g.chooseRule() {
		g.scan = chunkScan{}
		return false
	}
	if g.scan.isOver() {
		g.scan, g.took = chunkScan{lists: []chunkList{listOfAllChunks()}}, 0
		g.batches = map[lcfs.VolumeNumber]*mergeBatch{}
		maps.DeleteFunc(g.stuck, func(_ lcfs.ChunkID, s setback) bool {
			return time.Since(s.until) > max(s.pause, 24*time.Hour)
		})
	}
	began := time.Now()
	g.fillBatches()
	g.took += time.Since(began)
	inVain := g.scan.isOver()
	for _, b := range g.batches {
		if due := b.isFull() || g.scan.isOver() && (b.follows || b.live >= int64(g.c.m.cfg.CodingLeast)); !due {
			continue
		}
		for chunks := range slices.Chunk(b.chunks, mergeAtOnce) {
			if !g.mergeChunks(chunks) {
				g.scan = chunkScan{}
				return false
			}
		}
		*b, inVain = mergeBatch{follows: true}, false
	}
	if inVain {
		g.next = time.Now().Add(mergeRest * g.took)
	}
	return !g.scan.isOver()
}

// chooseRule gives a new scan the next rule whose chunks can be coded. It reports whether the scan
// has such a rule.
func (g *merger) chooseRule() bool {
	m, now := g.c.m, g.c.m.takeSurvey()
	hindered := func(r state.Rule) bool {
		what, _ := m.whyCodingIsHeldUp(&now, now.Asks(r))
		return what != ""
	}
	if !now.Coding || !g.scan.isOver() {
		return now.Coding && !hindered(g.rule)
	}
	var rules []state.Rule
	m.term.View(func(v *state.View) { rules = v.CountChunks().Rules })
	if rules = slices.DeleteFunc(rules, hindered); len(rules) == 0 {
		return false
	}
	next, _ := slices.BinarySearch(rules, g.rule+1)
	g.rule = rules[next%len(rules)]
	return true
}

// fillBatches adds the small chunks of the next pages to the batches, until one is full.
func (g *merger) fillBatches() {
	m, now, mounted := g.c.m, g.c.m.recentSurvey(), g.c.m.mounts.WithWriters()
	for n := 0; n < noPages && !g.scan.isOver() && !m.term.Over(); n++ {
		var page []state.Chunk
		before := g.scan
		m.term.View(func(v *state.View) { page, _ = g.scan.nextPage(v, term.PageSize) })
		for i := range page {
			c := &page[i]
			if c.Rule() != g.rule || !isWorthMerging(c) || time.Now().Before(g.stuck[c.ID].until) ||
				!mounted[c.Volume] || !m.isMergeable(c) || !now.canRead(c) {
				continue
			}
			b := cmp.Or(g.batches[c.Volume], &mergeBatch{})
			g.batches[c.Volume], b.chunks, b.live = b, append(b.chunks, c.ID), b.live+c.Live
			if b.isFull() {
				g.scan = chunkScan{lists: before.lists, after: c.ID}
				return
			}
		}
	}
}

// isWorthMerging reports whether a chunk's live bytes take no more room after moving, once the
// present snapshots are gone. Clones that share bytes would each get their own.
func isWorthMerging(c *state.Chunk) bool {
	return c.Kept == 0 && c.Live > 0 && c.Live <= int64(c.Length)
}

// mergeChunks has a mount empty some chunks, and reports whether it did.
func (g *merger) mergeChunks(chunks []lcfs.ChunkID) bool {
	m := g.c.m
	ask := func(r *wire.Compact) bool { return m.mounts.Merge(r, g.turn) }
	for !m.term.Over() && !g.c.lacksSpace() {
		asks := g.c.buildRequest(chunks)
		if len(asks.Windows) == 0 {
			return true
		}
		if !ask(asks) {
			return false
		}
		if !g.c.awaitEmptied(chunks, asks, ask) {
			g.postponeChunks(chunks)
			return false
		}
	}
	return false
}

// postponeChunks keeps the chunks that are not empty out of the next scans, which try another
// mount.
func (g *merger) postponeChunks(chunks []lcfs.ChunkID) {
	g.turn++
	g.c.m.term.View(func(v *state.View) {
		for _, id := range chunks {
			if row, _ := v.Chunk(id); row.Live > 0 {
				pause := max(mergeAgain, 4*g.stuck[id].pause)
				g.stuck[id] = setback{time.Now().Add(pause), pause}
			}
		}
	})
}
