package term

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRunningClockSkipsStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term, began := &Term{}, time.Now()
		term.stalls.checked = began // without WatchStalls, each long sleep is a stall
		for _, c := range []struct{ sleep, want time.Duration }{
			{time.Minute, stallCheckEvery},
			{time.Hour, stallCheckEvery},
			{shortestStall - 1, shortestStall - 1},
		} {
			before := term.RunningClock()
			time.Sleep(c.sleep)
			if got := term.RunningClock().Sub(before); got != c.want {
				t.Errorf("the clock advances by %v in %v, want %v", got, c.sleep, c.want)
			}
		}
		if got := term.LastStall(); got.Began.Sub(began) != time.Minute || got.Ended.Sub(got.Began) != time.Hour {
			t.Errorf("the last stall is %v", got)
		}
	})
}
