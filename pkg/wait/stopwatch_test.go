package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopwatchSkipsStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := StartStopwatch(), time.Now()
		for _, c := range []struct {
			pass         func(time.Duration)
			length, want time.Duration
		}{
			{time.Sleep, time.Minute, time.Minute},
			{FeignStall, time.Minute, longestStep},
			{FeignStall, time.Hour, longestStep},
			{FeignStall, time.Second - 1, time.Second - 1},
		} {
			now, elapsed := w.Now(), w.Elapsed()
			c.pass(c.length)
			if now, elapsed := w.Now().Sub(now), w.Elapsed()-elapsed; now != c.want || elapsed != c.want {
				t.Errorf("in %v, Now advances by %v and Elapsed by %v, want %v", c.length, now, elapsed, c.want)
			}
		}
		if got := w.LastStall(); got.Began.Sub(began) != 2*time.Minute || got.Ended.Sub(got.Began) != time.Hour {
			t.Errorf("the last stall is %v", got)
		}

		before := w.Now()
		FeignStall(time.Hour)
		w.Stop()
		time.Sleep(time.Minute) // without checks, yet no stall
		w.Start()
		defer w.Stop()
		if got := w.Now().Sub(before); got != longestStep+time.Minute || w.Elapsed() != 0 {
			t.Errorf("after a restart, Now has advanced by %v, and Elapsed is %v", got, w.Elapsed())
		}
	})
}

func TestAfter(t *testing.T) {
	for _, c := range []struct{ limit, stall, want time.Duration }{
		{0, 0, 0},
		{10*time.Second + 1, 0, 10*time.Second + 1},
		{10 * time.Second, time.Hour, time.Hour + 10*time.Second - longestStep},
		{100 * time.Millisecond, time.Second, 1090 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			late, w := After(c.limit)
			FeignStall(c.stall)
			<-late
			if got := time.Since(began); got != c.want {
				t.Errorf("a limit of %v with a stall of %v ends after %v, want %v", c.limit, c.stall, got, c.want)
			}
			if w.Stop() {
				t.Error("the Stopwatch runs beyond its limit")
			}
		})
	}
}

func TestStopPreventsTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := AfterFunc(time.Second, func() { t.Error("called") })
		time.Sleep(time.Second - 1)
		if !w.Stop() {
			t.Error("the Stopwatch was not running")
		}
		time.Sleep(time.Minute)
	})
}

func TestRestartKeepsTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		called := make(chan time.Time)
		w := AfterFunc(time.Minute, func() { called <- time.Now() })
		for _, before := range []func() bool{func() bool { return true }, w.Stop} {
			time.Sleep(time.Second)
			before()
			w.Start()
			if began := time.Now(); (<-called).Sub(began) != time.Minute {
				t.Errorf("after a restart, the limit ends after %v", time.Since(began))
			}
			w.Start()
		}
		w.Stop()
	})
}

func TestWithTimeout(t *testing.T) {
	for _, c := range []struct {
		end  func(cancel, cancelParent func())
		want error
	}{
		{func(_, _ func()) { time.Sleep(time.Second) }, context.DeadlineExceeded},
		{func(cancel, _ func()) { cancel() }, context.Canceled},
		{func(_, cancelParent func()) { cancelParent() }, context.Canceled},
	} {
		synctest.Test(t, func(t *testing.T) {
			parent, cancelParent := context.WithCancel(t.Context())
			defer cancelParent()
			ctx, cancel := WithTimeout(parent, time.Second)
			defer cancel()
			child, cancelChild := context.WithCancel(ctx)
			defer cancelChild()
			if FeignStall(time.Minute); ctx.Err() != nil {
				t.Fatalf("after a stall: %v", ctx.Err())
			}
			c.end(cancel, cancelParent)
			synctest.Wait()
			for _, err := range []error{ctx.Err(), context.Cause(ctx), child.Err(), context.Cause(child)} {
				if !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			}
		})
	}
}

func TestTimeoutOfZero(t *testing.T) {
	ctx, cancel := WithTimeout(t.Context(), 0)
	defer cancel()
	if err := ctx.Err(); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a context without time begins with %v", err)
	}
}
