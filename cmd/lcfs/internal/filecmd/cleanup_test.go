package filecmd

import (
	"testing"
	"time"

	"lcfs/internal/undoplan"
	"lcfs/internal/when"
)

func TestBeginOfDamage(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		since       string
		taken, want time.Time
	}{
		{"1h", now.Add(-2 * time.Hour), now.Add(-time.Hour)},
		{"s", now.Add(-2 * time.Hour), now.Add(-2 * time.Hour)},
		{"s", now.Add(time.Hour), time.Time{}},
	} {
		got := findBegin(when.Since(c.since, now), &undoplan.Plan{Snapshot: "s", Taken: c.taken}, now)
		if !got.Equal(c.want) {
			t.Errorf("--since %s with a snapshot of %v begins at %v, want %v", c.since, c.taken, got, c.want)
		}
	}
}
