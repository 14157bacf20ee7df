package ops

import (
	"testing"
	"time"
)

func TestDefragmentingWaits(t *testing.T) {
	for _, c := range []struct {
		rows          int
		quiet, waited time.Duration
		want          bool
	}{
		{manyRows, resting, 0, false},
		{manyRows, 0, time.Hour, true},
		{manyRows, -time.Hour, 0, false}, // a program has set the mtime
		{busyRows, 0, burst / 2, true},
		{busyRows, 0, burst, false},
		{pageRows + 1, 0, 0, false},
	} {
		if got := shouldPostpone(c.rows, c.quiet, c.waited); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
