package backups

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"lcfs/master/internal/datadir"
	"lcfs/master/internal/local"
)

func TestIsDue(t *testing.T) {
	const h, none = time.Hour, -999 * time.Hour
	daily := schedule{every: 24 * h, hold: 48 * h}
	for name, c := range map[string]struct {
		schedule
		age, up time.Duration
		want    bool
	}{
		"a new master":                {daily, none, 5 * time.Minute, false},
		"the first backup":            {daily, none, h, true},
		"switched off":                {schedule{}, 99 * h, h, false},
		"a recent backup":             {daily, 23 * h, h, false},
		"an old backup":               {daily, 25 * h, h, true},
		"just started":                {daily, 25 * h, time.Minute, false},
		"the clock was wrong":         {daily, -h, h, true},
		"the hold has ended early":    {schedule{every: 24 * h, hold: 48 * h, unheld: true}, h, h, true},
		"the hold has ended as it is": {schedule{every: 24 * h, hold: h, unheld: true}, 2 * h, h, false},
	} {
		now := time.Now()
		times := []time.Time{now.Add(-c.age)}
		if c.age == none {
			times = nil
		}
		if c.isDue(times, c.up, now) != c.want {
			t.Errorf("%s: want due to be %v", name, c.want)
		}
	}
}

// TestKeepsNewest: the newest backups stay, also after failures and a clock that was wrong.
func TestKeepsNewest(t *testing.T) {
	var failure error
	w := &Writer{Self: &local.Master{Dir: &datadir.Dir{Path: t.TempDir()}, Log: slog.New(slog.DiscardHandler)},
		Save: func(_ context.Context, store func(func(io.Writer) error) error) error {
			return store(func(io.Writer) error { return failure })
		}}
	day := func(n int) time.Time { return time.Date(2030, 1, n, 0, 0, 0, 0, time.UTC) }
	for _, n := range []int{1, 2, 30, 3, 4, 5, 6} {
		if n == 5 {
			failure = errors.New("no room")
		}
		if err := w.write(t.Context(), day(n)); !errors.Is(err, failure) {
			t.Fatalf("day %d: %v", n, err)
		}
	}
	files, _ := os.ReadDir(w.dir())
	if got := w.list(); !slices.Equal(got, []time.Time{day(2), day(3), day(4)}) || len(files) != keep {
		t.Errorf("the backups are %v, in %d files", got, len(files))
	}
}
