package replicas

import (
	"testing"
	"time"
)

// TestDemand has programs wait for room that is about to come, as long as it becomes more and then
// a little longer.
func TestDemand(t *testing.T) {
	var d spaceDemand
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		passed      time.Duration
		free        uint64
		comes, want bool
	}{
		{0, 10, false, false}, {roomLate / 2, 10, false, false}, // nothing was deleted
		{time.Second, 10, true, true}, {roomLate / 2, 10, true, true},
		{roomLate / 2, 10, true, false}, // it does not come
		{time.Second, 20, true, true}, {roomLate / 2, 15, true, true},
		{roomLate / 4, 16, true, true},                                  // some is taken
		{roomLate / 2, 16, true, true}, {time.Second, 16, false, false}, // that was all
		{time.Second, 16, true, true}, {roomLate, 16, true, false}, {time.Second, 16, true, false},
		{2 * roomLate, 16, true, true}, // for another program
	} {
		now = now.Add(c.passed)
		if got := d.shouldWait(c.free, c.comes, now); got != c.want {
			t.Errorf("%d bytes free after %v: wait %v, want %v", c.free, now.Sub(time.Unix(1000, 0)), got, c.want)
		}
	}
	if !d.wasRefusedRecently(now.Add(roomLate/2)) || d.wasRefusedRecently(now.Add(roomLate)) {
		t.Error("programs want room for as long as they have asked for it lately")
	}
}
