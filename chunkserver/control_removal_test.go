package chunkserver

import (
	"testing"
	"time"
)

// TestRemovalNotices: a server has left once leaders have said so for a while, and no leader has
// accepted it meanwhile.
func TestRemovalNotices(t *testing.T) {
	t.Parallel()
	var f removalNotices
	now := time.Now()
	hears := func(after time.Duration, c controlStream, want bool) {
		t.Helper()
		now = now.Add(after)
		if got := f.confirmsRemoval(&c, now); got != want {
			t.Errorf("after %d times in %v: %v", f.times, now.Sub(f.first), got)
		}
	}
	out, taken, silent := controlStream{left: true}, controlStream{term: 1}, controlStream{}
	for range 10 {
		hears(time.Second, out, false)
	}
	hears(leftFor, silent, false)
	hears(0, taken, false)
	hears(0, out, false)
	hears(leftFor, out, false)
	hears(0, silent, false)
	hears(0, out, true)
}
