package mounts

import (
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// TestTraffic: a rate covers the time of one report, and falls to zero when the reports end.
func TestTraffic(t *testing.T) {
	all, now := tallies{of: map[lcfs.SessionID]*mountTally{}}, time.Now()
	var sid lcfs.SessionID
	for _, report := range []struct {
		after time.Duration
		rate  float64
	}{{0, 120}, {12 * time.Second, 100}, {0, 120}, {time.Hour, 120}} {
		now = now.Add(report.after)
		all.add(sid, &tally.Sum{Read: 1200, Written: 2400}, now)
		if got := all.of[sid].describeTraffic(now); got.ReadRate != report.rate || got.WriteRate != 2*report.rate {
			t.Errorf("after %v: %+v", report.after, got)
		}
	}
	if got := all.of[sid].describeTraffic(now.Add(idleAfter)); got.ReadRate != 0 || got.Read != 4800 {
		t.Errorf("idle: %+v", got)
	}
}
