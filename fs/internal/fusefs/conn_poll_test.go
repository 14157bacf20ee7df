package fusefs

import (
	"testing"
	"time"

	"lcfs/pkg/tally"
)

func TestCadence(t *testing.T) {
	var c cadence
	now := time.Now()
	polls := func(kind tally.Kind, after time.Duration) bool {
		now = now.Add(after)
		return c.noteAnswer(kind, now, now) > 0
	}
	for _, try := range []struct {
		next  tally.Kind
		after time.Duration
		want  bool
	}{{tally.Sync, syncGap / 2, true}, {tally.Sync, 2 * syncGap, false}, {tally.Read, syncGap / 2, false}} {
		got := false
		for range steady {
			if got = polls(tally.Write, time.Millisecond); polls(try.next, try.after) {
				t.Fatal("the reader polls while the program thinks")
			}
		}
		if got != try.want {
			t.Errorf("%+v: the reader polls after a write: %v", try, got)
		}
	}
}
