package metadata

import (
	"math/bits"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	tenureRoundTrips = 8  // length of a tenure
	seriesGap        = 64 // round trips without a change that end a series
	// These changes of a series ask for a tenure; after them, only those whose number is a power of
	// 2.
	firstAsking, lastAsking = 3, 8
	worthwhile              = 4  // changes in the journal that pay for a tenure
	maxSeries               = 64 // directories with a series
)

// tenures decides when a far mount asks for a write lease on a directory that another mount changes
// too. Without the lease, each new file costs about five round trips. But a tenure stops all other
// mounts, so the mount asks less and less often while its tenures go unused: its program may be
// waiting for one of those mounts. Guarded by DB.mu.
type tenures struct {
	series    map[lcfs.Ino]dirSeries
	journaled uint64 // counts the changes made under write leases
}

// dirSeries describes the recent changes of a directory that bypassed the journal.
type dirSeries struct {
	changes   uint
	shared    bool      // another mount has changed the directory in between
	last      time.Time // of the last change
	kept      uint64    // Node.kept at that time
	journaled uint64    // tenures.journaled at that time
}

// countChange counts a change that is sent alone, and returns the tenure to ask for with it, or 0.
func (t *tenures) countChange(b *batch, roundTrip time.Duration) (tenure time.Duration) {
	if roundTrip < farRoundTrip {
		return 0
	}
	if t.series == nil || len(t.series) > maxSeries {
		t.series = map[lcfs.Ino]dirSeries{}
	}
	now := time.Now()
	for _, n := range b.touched {
		if !n.Rec.IsDir() || n.Rec.V == 0 {
			continue
		}
		s := t.series[n.Rec.Ino]
		switch {
		case now.Sub(s.last) > seriesGap*roundTrip:
			s = dirSeries{kept: n.kept}
		case t.journaled-s.journaled >= worthwhile:
			s.changes = min(s.changes, firstAsking-1)
		}
		s = dirSeries{changes: s.changes + 1, shared: s.shared || s.kept != n.kept, last: now, kept: n.kept,
			journaled: t.journaled}
		t.series[n.Rec.Ino] = s
		if s.shared && s.changes >= firstAsking && (s.changes <= lastAsking || bits.OnesCount(s.changes) == 1) {
			tenure = tenureRoundTrips * roundTrip
		}
	}
	return tenure
}
