package wait

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const patience = 20 * time.Second

// countRounds runs a loop with a pause of a second in each of the three ways, until the test ends.
func countRounds(t *testing.T, l *Loops) *atomic.Int64 {
	rounds, ctx := new(atomic.Int64), t.Context()
	go func() {
		for l.Sleep(ctx, time.Second) == nil {
			rounds.Add(1)
		}
	}()
	go func() {
		tick := l.NewTicker(time.Second)
		defer tick.Stop()
		for after := l.After(time.Second); ; rounds.Add(1) {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			case <-after:
				after = l.After(time.Second)
			}
		}
	}()
	return rounds
}

func TestLoopsRestAndWake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLoops(nil)
		go l.RestWhenIdle(t.Context(), patience, nil)
		rounds := countRounds(t, l)
		expectRounds := func(when string, d time.Duration, want int64) {
			t.Helper()
			before := rounds.Load()
			time.Sleep(d)
			if got := rounds.Load() - before; got != want {
				t.Errorf("%s, the loops make %d rounds in %v; want %d", when, got, d, want)
			}
		}
		time.Sleep(time.Second / 2)
		expectRounds("at first", 10*time.Second, 30)
		time.Sleep(patience)
		before := rounds.Load()
		time.Sleep(10 * RestBeat)
		if got := rounds.Load() - before; got < 3*9 || got > 3*10 {
			t.Errorf("three resting loops make %d rounds in ten beats", got)
		}
		before = rounds.Load()
		l.Wake()
		if synctest.Wait(); rounds.Load() != before+3 {
			t.Errorf("a Wake brings %d rounds at once; want 3", rounds.Load()-before)
		}
		time.Sleep(time.Second / 2)
		expectRounds("after a Wake", 10*time.Second, 30)
	})
}

func TestWorkPreventsRest(t *testing.T) {
	l := NewLoops(nil)
	release := l.Hold()
	if l.TryRest(nil) {
		t.Error("the loops rest during a Hold")
	}
	release()
	if l.TryRest(func() bool { return false }) {
		t.Error("busy loops rest")
	}
	if l.TryRest(func() bool { l.Wake(); return true }) {
		t.Error("a Wake during the check is forgotten")
	}
	if !l.TryRest(nil) {
		t.Error("idle loops do not rest")
	}
}

func TestOuterLoopsRestLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outer := NewLoops(nil)
		inner := NewLoops(outer)
		go outer.RestWhenIdle(t.Context(), patience, nil)
		go inner.RestWhenIdle(t.Context(), patience, nil)
		release := inner.Hold()
		time.Sleep(time.Hour)
		if outer.IsResting() {
			t.Error("the outer loops rest before the inner ones")
		}
		release()
		time.Sleep(2 * RestBeat)
		isResting, changed := outer.Watch()
		inner.Wake()
		<-changed
		if !isResting || outer.IsResting() {
			t.Errorf("the outer loops rest before the Wake: %v, after it: %v", isResting, outer.IsResting())
		}
	})
}
