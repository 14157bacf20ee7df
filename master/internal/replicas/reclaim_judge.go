package replicas

import (
	"slices"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	reclaimShare = 20 // a chunk needs so large a share of garbage: a twentieth
	sampleSize   = 8  // windows of a chunk that isInSnapshot looks at
)

// garbageJudge says what holds the garbage of a chunk, for Reclaim.
type garbageJudge struct {
	m         *Manager
	snapshots []state.Snapshot // the newest first
}

func newGarbageJudge(m *Manager) *garbageJudge {
	j := &garbageJudge{m: m}
	m.term.View(func(v *state.View) { j.snapshots = v.Snapshots() })
	slices.Reverse(j.snapshots)
	return j
}

// findHolder returns the count in rest to which a used chunk's garbage belongs, or nil if a move
// would free it.
func (j *garbageJudge) findHolder(c *state.Chunk, rest *status.ReclaimRest) *int64 {
	switch {
	case c.Kept > 0:
		return &rest.Snapshots
	case !hasGarbageToReclaim(c) || !hasGarbageToReclaim(j.m.withOverhead(c)):
		return &rest.Scattered
	case j.isInSnapshot(c):
		return &rest.Snapshots
	case j.hasSharedBytes(c):
		return &rest.Shared
	}
	return nil
}

// hasGarbageToReclaim reports whether a chunk's garbage is worth a move that the operator asks for.
// Moved shards are whole replicas for a while, so they need as much garbage as ever.
func hasGarbageToReclaim(c *state.Chunk) bool {
	if c.Coded() {
		return isWorthCompacting(c, false)
	}
	return c.Dead() > int64(c.Length)/reclaimShare
}

// isInSnapshot reports whether a snapshot has live bytes of a chunk. It looks only at the first
// windows, whose files are mostly the oldest. A wrong "no" stores some bytes twice.
func (j *garbageJudge) isInSnapshot(c *state.Chunk) (yes bool) {
	j.m.term.View(func(v *state.View) {
		isInDoubt := len(j.snapshots) > 0 && !v.IsIndexed()
		yes = isInDoubt || slices.ContainsFunc(v.WindowsUsingChunk(c.ID, state.Window{}, sampleSize),
			func(w state.Window) bool { return j.snapshotHasWindow(v, c, w) })
	})
	return yes
}

// snapshotHasWindow asks the newest snapshot that does not leave the file out. If any has the
// window's live bytes in the chunk, that one has.
func (j *garbageJudge) snapshotHasWindow(v *state.View, c *state.Chunk, w state.Window) bool {
	for _, s := range j.snapshots {
		past, exists := v.At(s.Number)
		if !exists || !s.Scope.Includes(c.Volume) || past.LacksInode(w.Ino) {
			continue
		}
		extents, more := past.Extents(w.Ino, w.Index, 0)
		return more || slices.ContainsFunc(extents, func(e meta.Extent) bool { return e.Chunk == c.ID })
	}
	return false
}

// hasSharedBytes reports whether two extents have the same bytes of a chunk. A move would give each
// its own.
func (j *garbageJudge) hasSharedBytes(c *state.Chunk) bool {
	used := map[uint32][]lcfs.Range{} // by the first block of the sealed run
	for w := range j.m.windowsUsing(c.ID) {
		j.m.eachExtent(w, func(_ *state.View, e *meta.Extent) bool {
			if e.Chunk == c.ID {
				used[e.Block] = append(used[e.Block], lcfs.Range{Off: int64(e.Skip), Len: int64(e.Len)})
			}
			return true
		})
	}
	for _, ranges := range used {
		slices.SortFunc(ranges, func(a, b lcfs.Range) int { return int(a.Off - b.Off) })
		for i := 1; i < len(ranges); i++ {
			if ranges[i].Off < ranges[i-1].End() {
				return true
			}
		}
	}
	return false
}
