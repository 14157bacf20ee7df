package replicas

import (
	"slices"
	"time"

	"lcfs/internal/upkeep"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	joinBytes   = 4 * lcfs.WindowSize // of the windows that the mounts join at a time
	joinWindows = 32                  // most such windows
	joinLate    = time.Minute         // without progress, these windows get a setback
	// A round reads about searchPages pages of extents, and rounds take at most a hundredth of the
	// time. While the state does not change, a search repeats only after searchAgain.
	searchPages = 100
	searchAgain = time.Hour
)

// joiner finds the fragmented windows whose writes have ended, and asks mounts to join their small
// extents. It waits for no mount. Only the compactor's goroutine uses the joiner.
type joiner struct {
	m           *Manager
	stuck       setbacks[state.Window]
	pausesUntil time.Time

	found   []state.Window // with many extents; those of the last request come first
	rows    int            // extents in the windows of the last request
	changed time.Time      // when that number last changed

	next    meta.ExtentKey // where the search goes on; zero between two searches
	window  state.Window   // of the last extent that the search has seen
	counted int            // extents of that window so far
	index   uint64         // of the state when the last search began
	began   time.Time
}

// runRound asks for the next windows, or again for those that are not done.
func (j *joiner) runRound() {
	began, mounted := time.Now(), j.m.mounts.WithWriters()
	if began.Before(j.pausesUntil) {
		return
	}
	defer func() { j.pausesUntil = began.Add(mergeRest * time.Since(began)) }()
	requests, windows, rows := map[upkeep.Rest]*wire.Compact{}, 0, 0
	var bytes int64
	for pages := 0; pages < searchPages && windows < joinWindows && bytes < joinBytes; pages++ {
		if windows == len(j.found) {
			isAtEnd := windows > 0 && j.next == meta.ExtentKey{} // a new search would find them again
			if isAtEnd || !j.searchPage(began) {
				break
			}
			continue
		}
		w := j.found[windows]
		extents, rest := j.judgeWindow(w, mounted)
		pages += len(extents) / state.MaxList
		if rest == upkeep.Busy {
			j.found = slices.Delete(j.found, windows, windows+1)
			continue
		}
		if requests[rest] == nil {
			requests[rest] = &wire.Compact{Rest: uint32(rest)}
		}
		requests[rest].Windows = append(requests[rest].Windows, &wire.WindowRef{Ino: uint64(w.Ino), Index: w.Index})
		windows, rows = windows+1, rows+len(extents)
		bytes += extents[len(extents)-1].Range().End() - extents[0].Off
	}
	if rows != j.rows {
		j.rows, j.changed = rows, time.Now()
	} else if time.Since(j.changed) >= joinLate {
		for _, w := range j.found[:windows] {
			j.stuck.postpone(w)
		}
		j.rows = 0
		return
	}
	for _, r := range requests {
		j.m.mounts.Compact(r)
	}
}

// searchPage adds the fragmented windows of the next page to found. It returns false if no
// search is due. The round that began at a time begins one search at most.
func (j *joiner) searchPage(round time.Time) (hasSearched bool) {
	j.m.term.View(func(v *state.View) {
		if j.next == (meta.ExtentKey{}) {
			isUnchanged := v.AppliedIndex() == j.index && time.Since(j.began) < searchAgain
			if isUnchanged || !j.began.Before(round) {
				return
			}
			j.index, j.began, j.window = v.AppliedIndex(), time.Now(), state.Window{}
			j.stuck.forgetOld()
		}
		next, more := v.EachExtent(j.next, func(ino lcfs.Ino, off int64, _ lcfs.ChunkID) {
			if w := (state.Window{Ino: ino, Index: uint32(off / lcfs.WindowSize)}); w != j.window {
				j.window, j.counted = w, 0
			}
			if j.counted++; j.counted == upkeep.ManyExtents {
				j.found = append(j.found, j.window)
			}
		})
		j.next, hasSearched = next, true
		if !more {
			j.next = meta.ExtentKey{}
		}
	})
	return hasSearched
}

// judgeWindow returns the extents of a window, and its rest. The rest is Busy if the window should
// stay as it is.
func (j *joiner) judgeWindow(w state.Window, mounted map[lcfs.VolumeNumber]bool) ([]meta.Extent, upkeep.Rest) {
	var extents []meta.Extent
	chunks, now := map[lcfs.ChunkID]bool{}, j.m.recentSurvey()
	var lastWrite int64
	mayJoin := !j.stuck.isWaiting(w) && j.m.eachExtent(w, func(v *state.View, e *meta.Extent) bool {
		extents = append(extents, *e)
		if e.Origin != (lcfs.FID{}) {
			return false
		}
		if chunks[e.Chunk] {
			return true
		}
		c, _ := v.Chunk(e.Chunk)
		chunks[e.Chunk], lastWrite = true, max(lastWrite, c.Changed)
		return mounted[c.Volume] && allowsJoin(&c, &now)
	})
	rest := upkeep.Resting
	if j.m.term.Now().Sub(time.Unix(0, lastWrite)) >= upkeep.DormantAfter {
		rest = upkeep.Dormant
	}
	if !mayJoin || !upkeep.HasJoin(extents, rest) || j.hasClone(w.Ino, chunks) {
		return extents, upkeep.Busy
	}
	return extents, rest
}

// hasClone reports whether another file has bytes of a file in these chunks. A join would store
// them twice.
func (j *joiner) hasClone(ino lcfs.Ino, chunks map[lcfs.ChunkID]bool) bool {
	var file meta.Inode
	j.m.term.View(func(v *state.View) { file, _ = v.Inode(ino) })
	isOther := func(_ *state.View, e *meta.Extent) bool { return e.Origin != file.FID || !chunks[e.Chunk] }
	seen := map[state.Window]bool{}
	for id := range chunks {
		for w := range j.m.windowsUsing(id) {
			if w.Ino != ino && !seen[w] && !j.m.eachExtent(w, isOther) {
				return true
			}
			seen[w] = true
		}
	}
	return false
}

// allowsJoin reports whether a window with bytes in a chunk may be joined. A mount closes its chunk
// after some quiet minutes, or when it is full.
func allowsJoin(c *state.Chunk, now *survey) bool {
	if c.State == state.ChunkOpen {
		return c.ForMoves
	}
	return isFinal(c) && now.canRead(c)
}
