package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepEndsWithTimeOrContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := Sleep(ctx, time.Second); err != nil || time.Since(start) != time.Second {
			t.Errorf("a sleep of a second: %v after %v", err, time.Since(start))
		}
		if err := Sleep(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != time.Minute {
			t.Errorf("a sleep beyond the deadline: %v after %v", err, time.Since(start))
		}
	})
}

func TestSleepOfNoTimeMakesNoTimer(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var err error
	if n := testing.AllocsPerRun(100, func() { err = Sleep(ctx, 0) }); n != 0 || err != nil {
		t.Errorf("%v allocations, %v", n, err)
	}
	cancel()
	if err := Sleep(ctx, -1); !errors.Is(err, context.Canceled) {
		t.Errorf("after the end of the context: %v", err)
	}
}

func TestWakeNeverBlocks(t *testing.T) {
	c := make(chan struct{}, 1)
	Wake(c)
	Wake(c)
	Wake(nil)
	if len(c) != 1 {
		t.Errorf("%d wake-ups are pending, want 1", len(c))
	}
}

func TestTickersKeepOneBeat(t *testing.T) {
	defer func(was time.Time) { began = was }(began)
	synctest.Test(t, func(t *testing.T) {
		began = time.Now()
		for _, period := range []time.Duration{time.Second, 2 * time.Second} {
			time.Sleep(300 * time.Millisecond)
			last, tick := time.Now(), NewTicker(period)
			for i := range 3 {
				now := <-tick.C
				if gap := now.Sub(last); gap > period || gap <= 0 || i > 0 && now.Sub(began)%period != 0 {
					t.Errorf("tick %d of %v comes at %v, after %v", i, period, now.Sub(began), gap)
				}
				last = now
			}
			tick.Stop()
			if time.Sleep(2 * period); len(tick.C) > 0 {
				t.Error("a tick after Stop")
			}
		}
	})
}

func TestOnlyRealClockHasMachinesBeat(t *testing.T) {
	now := began.Add(time.Hour + 300*time.Millisecond)
	if got := untilBeat(now, time.Second); got != 700*time.Millisecond {
		t.Errorf("the real beat comes in %v", got)
	}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now.Round(0)))
		if got := untilBeat(time.Now(), time.Second); got != time.Second {
			t.Errorf("the simulated beat comes in %v", got)
		}
	})
}
