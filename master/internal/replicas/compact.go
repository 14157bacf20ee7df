package replicas

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	compactEvery = 15 * time.Second // without need
	compactSoon  = 5 * time.Second
	compactAgain = time.Minute // a chunk that was asked for is left alone for so long
	// While chunkservers run full, the next chunk follows once the last one is empty, or after
	// compactLate. goneEvery is how often the leader looks.
	compactLate = 10 * time.Second
	askAgain    = time.Second // without progress
	goneEvery   = 50 * time.Millisecond
	littleFree  = 10   // a server with less than 1/littleFree free needs every byte
	maxCompact  = 8    // chunks at a time
	maxWindows  = 1000 // of files that have something in them
)

// compactor has chunks emptied that are mostly dead: a mount seals elsewhere what is left in them,
// as only mounts have keys. A chunk without live bytes goes by itself.
type compactor struct {
	k       *Manager
	refused chan struct{} // has one if there was no room for a chunk since it has looked
	moving  atomic.Int64  // most bytes that a mount has to move now; 0: not known yet
	demand  demand
	gain    gain
}

func newCompactor(k *Manager) *compactor { return &compactor{k: k, refused: make(chan struct{}, 1)} }

// run goes on until the term ends.
func (c *compactor) run() {
	k, asked, tour := c.k, map[lcfs.ChunkID]time.Time{}, &deadTour{c: c}
	for wait := compactSoon; ; {
		select {
		case <-k.term.Done():
			return
		case <-c.refused:
		case <-time.After(wait):
		}
		began, tight := time.Now(), c.lacksSpace()
		if wait = compactEvery; tight {
			wait = compactSoon
		}
		maps.DeleteFunc(asked, func(_ lcfs.ChunkID, at time.Time) bool { return time.Since(at) > compactAgain })
		chunks := tour.mostlyDead(tight, asked)
		c.moving.Store(tour.live)
		var asks *wire.Compact
		if len(chunks) > 0 {
			asks = c.windows(chunks)
		}
		if asks == nil || !k.mounts.Compact(asks) {
			c.pause(lookShare * time.Since(began))
			continue
		}
		if !k.LowOnSpace() || !c.emptied(chunks, asks) {
			for _, id := range chunks {
				asked[id] = time.Now()
			}
		} else if c.demand.lately(time.Now()) { // otherwise it would only slow programs down
			wait = 0
		}
	}
}

// pause waits, or until the term ends.
func (c *compactor) pause(d time.Duration) {
	select {
	case <-c.k.term.Done():
	case <-time.After(d):
	}
}

// emptied waits until mounts have done what they were asked for, and has the replicas of empty
// chunks erased. If nothing moves it asks again, as another mount may have got the lease on a
// directory, and have data to flush there. false: for long nothing has moved.
func (c *compactor) emptied(chunks []lcfs.ChunkID, asks *wire.Compact) (done bool) {
	if len(asks.Windows) == 0 {
		return false
	}
	w := asks.Windows[len(asks.Windows)-1]
	last := state.Window{Ino: lcfs.Ino(w.Ino), Index: w.Index}
	before, term := int64(math.MaxInt64), c.k.term
	moved := time.Now()
	for asked := moved; !done && time.Since(moved) < compactLate && !term.Over(); c.pause(goneEvery) {
		live := int64(0)
		term.View(func(v *state.View) {
			done = state.Indexed(v)
			for _, id := range chunks {
				row, _ := v.Chunk(id)
				live += row.Live
				left := state.WindowsUsingChunk(v, id, state.Window{}, 1)
				done = done && (len(left) == 0 || compareWindows(left[0], last) > 0)
			}
		})
		if now := time.Now(); live < before && before < math.MaxInt64 {
			moved, asked = now, now
			c.demand.nears(now)
		} else if now.Sub(asked) > askAgain {
			asked = now
			c.k.mounts.Compact(c.windows(chunks))
		}
		before = live
	}
	term.Wake()
	return done
}

func compareWindows(a, b state.Window) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index))
}

// moveMargin is how much more room there has to be than what is left in a chunk, in bytes.
const moveMargin = 4 << 20

// roomToMove returns how many bytes of an old chunk fit into a new one, which may take the room
// that is kept for compaction.
func (c *compactor) roomToMove() int64 {
	return freeOnEach(c.k.candidatesFor(&wire.OpenChunk{Compact: true}), c.k.term.Cluster().Settings.Replicas) -
		moveMargin
}

// freeOnEach returns how much room there is on each of as many servers as a chunk has replicas.
func freeOnEach(candidates []placement.Server, replicas uint8) int64 {
	if len(candidates) == 0 {
		return 0
	}
	slices.SortFunc(candidates, func(a, b placement.Server) int { return cmp.Compare(b.Free, a.Free) })
	return candidates[max(1, min(len(candidates), int(replicas)))-1].Free
}

// lacksSpace reports whether some server is nearly full, or too many to make new chunks.
func (c *compactor) lacksSpace() bool {
	if c.k.LowOnSpace() {
		return true
	}
	for _, s := range c.k.servers.ListServers() {
		if s.Here && s.Usage != nil && s.Usage.Free < s.Usage.Capacity/littleFree {
			return true
		}
	}
	return false
}

// Pages of chunks that are looked at before some are emptied, or before the next try if none is
// worth it.
const deadPages, noPages = 8, 100

// mostlyDead returns the closed chunks with the most bytes that nobody has any more, of the next
// ones that it looks at: more than half, or with little room a tenth. Where snapshots would keep
// the others, too, it is of no use: see pins.
func (d *deadTour) mostlyDead(tight bool, but map[lcfs.ChunkID]time.Time) (ids []lcfs.ChunkID) {
	k := d.c.k
	if tight != d.tight || d.over() {
		k.term.View(func(v *state.View) { d.chunkScan = withDead(v, tight) })
		d.tight, d.pinned = tight, 0
	}
	var best []*state.Chunk
	d.live = lcfs.MaxChunkSize
	pins, room := k.pins(), int64(lcfs.MaxChunkSize)
	if tight {
		room = d.c.roomToMove()
	}
	for n := 0; !d.over() && (n < deadPages || len(best) == 0 && n < noPages) && !k.term.Over(); n++ {
		var page []state.Chunk
		k.term.View(func(v *state.View) { page, _ = d.next(v, term.PageSize) })
		for i := range page {
			c := &page[i]
			if _, asked := but[c.ID]; asked || !worthwhile(c, tight) || c.Live > room {
				continue
			}
			if wins, later := pins.wins(c, tight); wins {
				best = append(best, c)
			} else if later {
				d.pinned += c.Dead()
			}
		}
	}
	if d.over() {
		k.pinned.Store(d.pinned)
	}
	slices.SortFunc(best, func(a, b *state.Chunk) int { return cmp.Compare(b.Dead(), a.Dead()) })
	most := maxCompact
	if k.LowOnSpace() && len(best) > 0 { // only a chunk that is empty makes room for the next
		most, d.live = 1, best[0].Live
	}
	for _, c := range best[:min(len(best), most)] {
		ids = append(ids, c.ID)
	}
	return ids
}

// deadTour is a tour of chunks with dead bytes.
type deadTour struct {
	chunkScan
	c      *compactor
	tight  bool
	pinned int64 // see Pinned
	live   int64 // bytes that files have in the chunks that were chosen last, at most
}

// worthwhile reports whether a chunk has enough dead bytes to be emptied.
func worthwhile(c *state.Chunk, tight bool) bool {
	dead := c.Dead()
	return c.State == state.ChunkClosed && c.Synced >= c.Length && dead >= state.WorthIt &&
		(dead >= int64(c.Length)/2 || tight && dead >= int64(c.Length)/10)
}

// windows finds what files have in these chunks.
func (c *compactor) windows(chunks []lcfs.ChunkID) *wire.Compact {
	asks := &wire.Compact{}
	in := map[lcfs.ChunkID]bool{}
	for _, id := range chunks {
		asks.Chunks = append(asks.Chunks, uint64(id))
		in[id] = true
	}
	indexed := false
	c.k.term.View(func(v *state.View) { indexed = state.Indexed(v) })
	if !indexed {
		asks.Windows = c.search(in)
		return asks
	}
	uses := map[state.Window]bool{}
	for _, id := range chunks {
		c.k.term.View(func(v *state.View) {
			for _, w := range state.WindowsUsingChunk(v, id, state.Window{}, maxWindows-len(uses)) {
				uses[w] = true
			}
		})
	}
	for w := range uses {
		asks.Windows = append(asks.Windows, &wire.WindowRef{Ino: uint64(w.Ino), Index: w.Index})
	}
	slices.SortFunc(asks.Windows, func(a, b *wire.WindowRef) int {
		return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index))
	})
	return asks
}

// search looks through all extents once, a page at a time, for those in some chunks.
func (c *compactor) search(in map[lcfs.ChunkID]bool) (windows []*wire.WindowRef) {
	var from meta.ExtentKey
	for more := true; more && len(windows) < maxWindows && !c.k.term.Over(); {
		c.k.term.View(func(v *state.View) {
			from, more = v.EachExtent(from, func(ino lcfs.Ino, off int64, chunk lcfs.ChunkID) {
				index := uint32(off / lcfs.WindowSize)
				if n := len(windows); in[chunk] && (n == 0 || windows[n-1].Ino != uint64(ino) ||
					windows[n-1].Index != index) {
					windows = append(windows, &wire.WindowRef{Ino: uint64(ino), Index: index})
				}
			})
		})
	}
	return windows
}
