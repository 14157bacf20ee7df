package metadata

import (
	"time"

	"lcfs/pkg/lcfs"
)

const (
	tenureRoundTrips = 8   // length of a tenure
	seriesGap        = 64  // round trips without a change that end a series
	leadingChanges   = 2   // changes of a series that ask for no tenure
	worthwhile       = 4   // changes in the journal that pay for a tenure
	maxPause         = 256 // changes between two unused tenures
	maxSeries        = 64  // directories with a series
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
	pause     int       // changes that ask for no tenure; doubles with each unused one
	left      int       // of the pause
	granted   bool      // a write lease has come since the last change
	shared    bool      // another mount has changed the directory in between
	last      time.Time // of the last change
	kept      uint64    // Node.kept at that time
	journaled uint64    // tenures.journaled at that time
}

// countChange counts a change that is sent alone, and returns the tenure to ask for with it, or 0.
func (t *tenures) countChange(b *batch, roundTrip time.Duration) (tenure time.Duration) {
	if roundTrip == 0 {
		return 0
	}
	roundTrip = max(roundTrip, farRoundTrip/2) // a change of hands also costs a flush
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
			s = dirSeries{pause: leadingChanges, left: leadingChanges, kept: n.kept}
		case !s.granted: // an open file or a request of another mount was in the way
		case t.journaled-s.journaled >= worthwhile:
			s.pause, s.left = leadingChanges, 0
		default:
			s.pause, s.left = min(2*s.pause, maxPause), s.pause
		}
		shared := s.shared || s.kept != n.kept
		if shared && s.left == 0 {
			tenure = tenureRoundTrips * roundTrip
		}
		t.series[n.Rec.Ino] = dirSeries{pause: s.pause, left: max(s.left-1, 0), shared: shared, last: now,
			kept: n.kept, journaled: t.journaled}
	}
	return tenure
}

// noteWriteLeases records the grant of write leases.
func (t *tenures) noteWriteLeases(dirs []lcfs.Ino) {
	for _, ino := range dirs {
		if s, ok := t.series[ino]; ok {
			s.granted = true
			t.series[ino] = s
		}
	}
}
