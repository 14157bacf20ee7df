package session

import (
	"math/rand/v2"
	"testing"
	"time"

	"lcfs/pkg/platform"
)

func TestBootClock(t *testing.T) {
	c := &bootClock{}
	for range 1000 {
		before := platform.BootTime()
		got := c.now()
		if after := platform.BootTime(); got < before-clockSlip || got > after+clockSlip {
			t.Fatalf("%v, the kernel says %v to %v", got, before, after)
		}
	}
	// somebody who had looked at the clock had to wait for the processor
	for _, late := range []time.Duration{0, clockAge / 2, 2 * clockAge, time.Minute} {
		c := &bootClock{}
		now := time.Now()
		c.at(now.Add(-late))
		before := platform.BootTime()
		if got, after := c.now(), platform.BootTime(); got < before-clockSlip || got > after+clockSlip {
			t.Errorf("after a wait of %v: %v, the kernel says %v to %v", late, got, before, after)
		}
	}
	for _, tt := range []struct {
		passed, wall time.Duration
		want         bool
	}{
		{time.Millisecond, time.Millisecond, false},
		{time.Millisecond, time.Minute, true}, // slept for a minute
		{time.Millisecond, -time.Minute, true},
		{2 * time.Second, 2 * time.Second, true},
	} {
		if got := needsNewOffset(tt.passed, tt.wall); got != tt.want {
			t.Errorf("doubtful(%v, %v) = %v", tt.passed, tt.wall, got)
		}
	}
}

// TestMasterClock has answers that took up to a second, as on a busy machine: the time must go on
// all the same, and stay near the masters'.
func TestMasterClock(t *testing.T) {
	const year = int64(365 * 24 * time.Hour)
	var c masterClock
	random := rand.New(rand.NewPCG(1, 1))
	upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	masters := 50 * year // minus this machine's clock
	var last time.Time
	for now := time.Hour; now < 2*time.Hour; now += upTo(time.Second) {
		if random.IntN(10) == 0 {
			sent := now
			answered := sent + upTo(500*time.Millisecond)
			now = answered + upTo(500*time.Millisecond)
			c.adjustToAnswer(masters+int64(answered), sent, now)
		} else if last.IsZero() {
			continue
		}
		got := c.at(now)
		if !got.After(last) {
			t.Fatalf("the time went from %v to %v", last, got)
		}
		if off := time.Duration(got.UnixNano() - masters - int64(now)); off.Abs() > 500*time.Millisecond {
			t.Fatalf("the time is %v wrong", off)
		}
		last = got
	}
	c.observeChangeTime(last.UnixNano()+int64(time.Second), 2*time.Hour)
	if got := c.at(2 * time.Hour); got.Sub(last) <= time.Second {
		t.Errorf("%v, though another mount has changed something a second after %v", got, last)
	}
	c.adjustToAnswer(masters-year, 0, 0)
	if got := c.at(0).UnixNano(); got != masters-year {
		t.Errorf("the masters' clock was put right by a year, this one is %v off", time.Duration(got-masters+year))
	}
}
