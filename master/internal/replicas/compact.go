package replicas

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	compactEvery = 15 * time.Second // while there is enough space
	compactSoon  = 5 * time.Second
	compactAgain = time.Minute // a chunk is not requested again for this long
	// While chunkservers are nearly full, the next chunk follows as soon as the last one is empty,
	// or after compactLate without progress. The leader checks every goneEvery.
	compactLate  = 10 * time.Second
	compactLimit = 5 * time.Minute // with progress; the other volumes wait meanwhile
	askAgain     = time.Second     // a request without progress is repeated after this time
	goneEvery    = 50 * time.Millisecond
	littleFree   = 10   // a server with less than 1/littleFree free needs every byte
	sharedRound  = 4    // in every fourth round, the merger and the joiner ask after a compaction, too
	maxCompact   = 8    // most chunks in one request
	maxWindows   = 1000 // most file windows in one request
)

// compactor compacts chunks that are mostly garbage. Only mounts have keys, so it asks a mount to
// reseal the live bytes into another chunk. The state then erases the chunk, as it has no live
// bytes.
type compactor struct {
	m       *Manager
	refused chan struct{} // signals that a new chunk found no room, or that a writer has come
	moving  atomic.Int64  // most bytes that a mount has to move now; 0 if the leader asks for none
	demand  spaceDemand
	gain    gainCache

	unattended sync.Map // the volumes in which a scan has found chunks to compact, but no writer
}

func newCompactor(m *Manager) *compactor { return &compactor{m: m, refused: make(chan struct{}, 1)} }

// noteWriter begins a scan if a volume has waited for a writer: 'lcfs put' may be gone before the
// next one.
func (c *compactor) noteWriter(n lcfs.VolumeNumber) {
	if _, hasWaited := c.unattended.LoadAndDelete(n); hasWaited {
		wait.Wake(c.refused)
	}
}

// run compacts until the term ends. While there is room, each round also has the other reseals done
// that pay.
func (c *compactor) run() {
	m, asked, scan := c.m, map[lcfs.ChunkID]time.Time{}, &garbageScan{c: c}
	small := &merger{c: c, stuck: setbacks[lcfs.ChunkID]{}}
	fragments := &joiner{m: m, stuck: setbacks[state.Window]{}}
	for wait, rounds := compactSoon, 0; ; {
		select {
		case <-m.term.Done():
			return
		case <-c.refused:
		case <-m.term.Loops().After(wait):
		}
		began, tight := time.Now(), c.lacksSpace()
		if wait = compactEvery; tight {
			wait = compactSoon
		}
		maps.DeleteFunc(asked, func(_ lcfs.ChunkID, at time.Time) bool { return time.Since(at) > compactAgain })
		chunks := scan.nextChunksToCompact(tight, asked)
		var asks *wire.Compact
		hasRoom := !tight && c.hasRoomForUpkeep()
		if len(chunks) > 0 {
			c.moving.Store(scan.live)
			asks = c.buildRequest(chunks)
			if hasRoom {
				allowMoreRoom(asks)
			}
		} else {
			c.moving.Store(0)
		}
		switch {
		case asks == nil || !m.mounts.Compact(asks):
			m.term.Sleep(lookShare * time.Since(began))
		case !m.isTight() || !c.awaitEmptied(chunks, asks, m.mounts.Compact, m.term.Over):
			for _, id := range chunks {
				asked[id] = time.Now()
			}
		case c.demand.wasRefusedRecently(time.Now()): // without demand, hurrying would only slow programs down
			wait = 0
		}
		m.keepStoredRecent()
		// The mounts work on one request at a time, so the others mostly wait for a free round.
		rounds++
		if !hasRoom || (asks != nil && rounds%sharedRound != 0) {
			continue
		}
		fragments.runRound()
		if began = time.Now(); small.scanAndMerge() && asks == nil {
			wait = max(askAgain, time.Since(began)) // programs get at least half of the time
		}
	}
}

// awaitEmptied waits until the mounts have moved the requested windows, and then has the replicas
// of empty chunks erased. If nothing moves, it repeats the request: another mount may have got a
// directory's lease and have data to flush there. It returns false after compactLate without
// progress, after compactLimit, and once mustStop says so.
func (c *compactor) awaitEmptied(chunks []lcfs.ChunkID, asks *wire.Compact, ask func(*wire.Compact) bool,
	mustStop func() bool) (done bool) {
	if len(asks.Windows) == 0 {
		return false
	}
	w := asks.Windows[len(asks.Windows)-1]
	last := state.Window{Ino: lcfs.Ino(w.Ino), Index: w.Index}
	before, term := int64(math.MaxInt64), c.m.term
	began, moved := time.Now(), time.Now()
	isLate := func() bool { return time.Since(moved) >= compactLate || time.Since(began) >= compactLimit }
	isOver := func() bool { return isLate() || term.Over() || mustStop() }
	for asked := moved; !done && !isOver(); term.Sleep(goneEvery) {
		live := int64(0)
		term.View(func(v *state.View) {
			done = v.IsIndexed()
			for _, id := range chunks {
				row, _ := v.Chunk(id)
				live += row.Live
				left := v.WindowsUsingChunk(id, state.Window{}, 1)
				done = done && (len(left) == 0 || compareWindows(left[0], last) > 0)
			}
		})
		if now := time.Now(); live < before && before < math.MaxInt64 {
			moved, asked = now, now
			c.demand.noteProgress(now)
		} else if now.Sub(asked) > askAgain {
			asked = now
			ask(c.buildRequest(chunks))
		}
		before = live
	}
	term.Wake()
	return done
}

func compareWindows(a, b state.Window) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index))
}

// moveMargin is the free space, in bytes, that compaction needs beyond a chunk's live bytes.
const moveMargin = 4 << 20

// newFitTest returns a test of whether a chunk's live bytes fit into a new chunk with the wanted
// number of replicas. The new chunk may use the space reserved for compaction.
func (c *compactor) newFitTest() (fits func(*state.Chunk) bool) {
	candidates, settings := c.m.candidatesFor(&wire.OpenChunk{Compact: true}), c.m.term.Cluster().Settings
	var room [lcfs.MaxReplicas + 1]int64
	for n := range room {
		room[n] = largestChunkThatFits(candidates, uint8(n)) - moveMargin
	}
	return func(k *state.Chunk) bool { return k.Live <= room[k.Wanted(settings)] }
}

// largestChunkThatFits returns the size of the largest chunk for which enough servers have room.
func largestChunkThatFits(candidates []placement.Server, replicas uint8) int64 {
	if len(candidates) == 0 {
		return 0
	}
	slices.SortFunc(candidates, func(a, b placement.Server) int { return cmp.Compare(b.Free, a.Free) })
	return candidates[max(1, min(len(candidates), int(replicas)))-1].Free
}

// lacksSpace reports whether any server is nearly full, or the cluster is low on space for new
// chunks.
func (c *compactor) lacksSpace() bool {
	if c.m.isTight() {
		return true
	}
	for _, s := range c.m.servers.ListServers() {
		if s.Here && s.Usage != nil && s.Usage.Free < s.Usage.Capacity/littleFree {
			return true
		}
	}
	return false
}

// Pages of chunks to scan before compacting the best ones, and before giving up if none is worth
// it.
const deadPages, noPages = 8, 100

// nextChunksToCompact scans the next pages and returns the closed chunks with the most garbage. A
// chunk needs half garbage to qualify, or a tenth if space is tight. Snapshots may keep its live
// bytes in place: see snapshotPins. It leaves out the chunks in but, and adds those whose garbage
// turns out to be the overhead of sealing.
func (d *garbageScan) nextChunksToCompact(tight bool, but map[lcfs.ChunkID]time.Time) (ids []lcfs.ChunkID) {
	m := d.c.m
	if tight != d.tight || d.isOver() {
		m.term.View(func(v *state.View) { d.begin(v, tight) })
	}
	var best []*state.Chunk
	servers, mounted := m.recentSurvey(), m.mounts.WithWriters()
	slow := map[lcfs.VolumeNumber]bool{} // their mounts have not done what they were asked
	d.live = lcfs.MaxChunkSize
	pins, fits := m.readSnapshotPins(), func(c *state.Chunk) bool { return c.Live <= lcfs.MaxChunkSize }
	var room int64
	if tight {
		fits, room = d.c.newFitTest(), largestChunkThatFits(m.Candidates(), uint8(m.serversNeeded()))-moveMargin
	}
	for n := 0; !d.isOver() && (n < deadPages || len(best) == 0 && n < noPages) && !m.term.Over(); n++ {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page = d.nextGarbage(v, pins) })
		for i := range page {
			c := &page[i]
			if frees, _ := pins.compactionFrees(c); !frees && isWorthCompacting(c, tight) {
				d.byVolume[c.Volume] += c.Dead()
			}
			switch _, asked := but[c.ID]; {
			case !isWorthCompacting(c, tight), !servers.canRead(c):
			case !pins.allowsCompaction(c, tight, room):
				d.countPinnedGarbage(c, pins, fits(c))
			case asked:
				slow[c.Volume] = true
			case !mounted[c.Volume]:
				d.c.unattended.Store(c.Volume, true)
			case fits(c):
				best = append(best, c)
			}
		}
	}
	if d.isOver() {
		d.publishCounts()
	}
	gain := func(c *state.Chunk) int64 { // chunks that go at once come first
		if now, _ := pins.compactionFrees(c); now {
			return c.Dead() + lcfs.MaxChunkSize
		}
		return c.Dead()
	}
	isSlow := func(c *state.Chunk) bool { return slow[c.Volume] }
	if others := slices.DeleteFunc(slices.Clone(best), isSlow); len(others) > 0 {
		best = others
	}
	slices.SortFunc(best, func(a, b *state.Chunk) int { return cmp.Compare(gain(b), gain(a)) })
	most := maxCompact
	if m.isTight() && len(best) > 0 { // only an emptied chunk makes room for the next
		most, d.live = 1, best[0].Live
	}
	for _, c := range best[:min(len(best), most)] {
		if tight || isWorthCompacting(m.withOverhead(c), false) {
			ids = append(ids, c.ID)
		} else {
			but[c.ID] = time.Now()
		}
	}
	return ids
}

// garbageScan is a scan of the chunks with garbage.
type garbageScan struct {
	chunkScan
	c       *compactor
	tight   bool
	pinned  int64 // see Pinned
	waiting int64 // see Waiting
	live    int64 // upper bound of the live bytes in each chunk chosen last

	byVolume map[lcfs.VolumeNumber]int64 // see Share.Garbage

	oldestRecent int64 // the time of that snapshot
	ofRecent     int64 // see RecentGarbage
}

// nextGarbage returns the next page. In it, the bytes that only recent snapshots keep count as
// garbage. The live bytes must leave such a chunk as early as without those snapshots: otherwise
// the next scheduled snapshot would pin all chunks of the last hour, for weeks.
func (d *garbageScan) nextGarbage(v *state.View, pins snapshotPins) (garbage []state.Chunk) {
	page, why := d.nextPage(v, term.PageSize)
	isEmptied := func(c state.Chunk) bool { return c.Live == 0 && c.Kept > 0 && c.Changed > d.oldestRecent }
	if why != byAge {
		return slices.DeleteFunc(page, isEmptied)
	}
	for _, c := range page {
		if isEmptied(c) {
			d.ofRecent += max(0, c.Dead())
		}
		isInClass := isWorthCompacting(&c, d.tight)
		c.Kept = 0
		isUnpinned, _ := pins.compactionFrees(&c)
		if isUnpinned && !isInClass && c.Live > 0 {
			garbage = append(garbage, c)
		}
	}
	return garbage
}

// begin begins a scan.
func (d *garbageScan) begin(v *state.View, tight bool) {
	*d = garbageScan{c: d.c, chunkScan: newGarbageScan(v, tight), tight: tight,
		byVolume: map[lcfs.VolumeNumber]int64{}, oldestRecent: math.MaxInt64}
	all := v.Snapshots()
	if at := slices.IndexFunc(all, func(s state.Snapshot) bool { return s.Recent }); at >= 0 {
		d.oldestRecent, d.lists = all[at].Taken, append(d.lists, listOfNewestChunks(v))
	}
}

// publishCounts publishes the counts of a complete scan.
func (d *garbageScan) publishCounts() {
	d.c.m.pinned.Store(d.pinned)
	d.c.m.waiting.Store(d.waiting)
	d.c.m.recentGarbage.Store(d.ofRecent)
	d.c.m.garbageOf.Store(new(d.byVolume))
}

// countPinnedGarbage counts the garbage of a chunk that snapshots keep. fits says that there is
// room for its live bytes.
func (d *garbageScan) countPinnedGarbage(c *state.Chunk, p snapshotPins, fits bool) {
	d.waiting += c.Dead()
	if _, later := p.compactionFrees(c); later && fits {
		d.pinned += c.Dead()
	}
}

// isWorthCompacting reports whether a chunk has enough garbage to be compacted.
func isWorthCompacting(c *state.Chunk, tight bool) bool {
	dead := c.Dead()
	hasShare := dead >= int64(c.Length)/2 || (tight && dead >= int64(c.Length)/10)
	return isFinal(c) && dead >= state.WorthIt && hasShare
}

// buildRequest builds a request with the file windows that have bytes in these chunks.
func (c *compactor) buildRequest(chunks []lcfs.ChunkID) *wire.Compact {
	asks := &wire.Compact{}
	in := map[lcfs.ChunkID]bool{}
	for _, id := range chunks {
		asks.Chunks = append(asks.Chunks, uint64(id))
		in[id] = true
	}
	indexed := false
	c.m.term.View(func(v *state.View) { indexed = v.IsIndexed() })
	if !indexed {
		asks.Windows = c.findWindowsUsing(in)
		return asks
	}
	uses := map[state.Window]bool{}
	for _, id := range chunks {
		if len(uses) == maxWindows {
			break
		}
		c.m.term.View(func(v *state.View) {
			for _, w := range v.WindowsUsingChunk(id, state.Window{}, maxWindows-len(uses)) {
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

// findWindowsUsing scans all extents once, a page at a time, for the windows that use the given
// chunks.
func (c *compactor) findWindowsUsing(in map[lcfs.ChunkID]bool) (windows []*wire.WindowRef) {
	var from meta.ExtentKey
	for more := true; more && len(windows) < maxWindows && !c.m.term.Over(); {
		c.m.term.View(func(v *state.View) {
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
