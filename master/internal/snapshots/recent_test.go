package snapshots

import (
	"slices"
	"testing"
	"time"

	"lcfs/master/internal/state"
)

// TestListUnneeded has a snapshot of each minute, up to now. Its number is its minute.
func TestListUnneeded(t *testing.T) {
	minute := func(n uint64) time.Time { return time.Unix(60*int64(n), 0) }
	for name, c := range map[string]struct {
		taken, keep int
		reads       map[uint64]uint64 // the minute of a snapshot's last read
		want        []uint64
	}{
		"all are listed":           {taken: 60, keep: 60},
		"ten have expired":         {taken: 70, keep: 60},
		"two are past their grace": {taken: 72, keep: 60, want: []uint64{1, 2}},
		"a mount reads one":        {72, 60, map[uint64]uint64{1: 63, 2: 62}, []uint64{2}},
		"the clock was set back":   {71, 60, map[uint64]uint64{1: 5000}, []uint64{1}},
		"none is wanted":           {2, 0, map[uint64]uint64{1: 2}, []uint64{1, 2}},
		"readers use up the places": {maxWithExpired + 1, maxWithExpired - 2,
			map[uint64]uint64{1: 141, 2: 139, 3: 140}, []uint64{2}},
	} {
		var recent []state.Snapshot
		for n := range uint64(c.taken) {
			recent = append(recent, state.Snapshot{Number: n + 1, Taken: minute(n + 1).UnixNano()})
		}
		var got []uint64
		for _, s := range listUnneeded(recent, c.keep, minute(uint64(c.taken)), graceMinutes*time.Minute,
			func(snapshot uint64) time.Time { return minute(c.reads[snapshot]) }) {
			got = append(got, s.Number)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v go, want %v", name, got, c.want)
		}
	}
}
