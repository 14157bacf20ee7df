package platform

import (
	"testing"
	"time"
)

func TestSleepClock(t *testing.T) {
	var monotonic, wall time.Duration = 0, 50 * 365 * 24 * time.Hour
	c := sleepClock{read: func() (time.Duration, time.Duration) { return monotonic, wall }}
	last := c.now()
	for _, step := range []struct {
		what                  string
		monotonic, wall, want time.Duration
	}{
		{"a second", time.Second, time.Second, time.Second},
		{"a coarse wall clock", time.Millisecond, 16 * time.Millisecond, time.Millisecond},
		{"a sleep that stops Go's clock", time.Second, time.Hour, time.Hour},
		{"a sleep that does not", time.Hour, time.Hour, time.Hour},
		{"a wall clock that is set back", time.Second, -time.Hour, time.Second},
		{"a short sleep after that", 0, time.Second, time.Second},
	} {
		monotonic, wall = monotonic+step.monotonic, wall+step.wall
		now := c.now()
		if now-last != step.want {
			t.Errorf("%s counts as %v, want %v", step.what, now-last, step.want)
		}
		last = now
	}
}
