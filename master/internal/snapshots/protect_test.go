package snapshots

import (
	"testing"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/units"
)

func TestSelectProtected(t *testing.T) {
	for name, c := range map[string]struct {
		hours []int64
		want  int
	}{
		"none":                    {nil, 0},
		"each hour":               {[]int64{1, 2, 3, 4, 5, 6, 7}, 4},
		"longer gaps than that":   {[]int64{0, 24, 48, 72}, 2},
		"an outage":               {[]int64{1, 2, 3, 4, 5, 900, 901}, 4},
		"a clock that was ahead":  {[]int64{1, 2, 3, 4, 5, 900, 6}, 5},
		"a clock that was behind": {[]int64{901, 902, 903, 904, 905, 1, 906}, 5},
	} {
		var list []state.Snapshot
		for _, hour := range c.hours {
			list = append(list, state.Snapshot{Taken: hour * int64(time.Hour)})
		}
		if got := len(selectProtected(list, 3*time.Hour)); got != c.want {
			t.Errorf("%s: 3 hours protect %d snapshots, want %d", name, got, c.want)
		}
	}
}

// TestProtectKeepsLastGood follows a schedule for three periods of protection. Each moment of the
// last period always has a protected snapshot shortly before it, and the limit holds.
func TestProtectKeepsLastGood(t *testing.T) {
	for _, c := range []struct {
		schedule     state.Schedule
		protect, gap time.Duration
	}{
		{state.DefaultSchedule, 8 * units.Day, time.Hour},
		{state.DefaultSchedule, 30 * units.Day, 8 * time.Hour},
		{state.Schedule{Hourly: 1}, units.Day, time.Hour},
		{state.Schedule{Daily: 1}, 7 * units.Day, units.Day},
		{state.Schedule{Hourly: maxScheduled}, 30 * units.Day, 6 * units.Day},
	} {
		start := at(t, time.UTC, "2026-10-01 00:00")
		k := &keeping{Schedule: c.schedule, first: start, protect: c.protect}
		for now := start; now.Sub(start) < 3*c.protect; now = now.Add(time.Hour) {
			k.look(now)
			protected := selectProtected(k.list, c.protect)
			age := now.Sub(time.Unix(0, protected[0].Taken))
			if age < min(c.protect, now.Sub(start)) || age > c.protect+c.gap || len(k.list) > maxWithProtected {
				t.Fatalf("%v at %v: %d snapshots, protected for %v", c, now, len(k.list), age)
			}
			for i, s := range protected[1:] {
				if gap := measureGap(protected[i], s); gap > c.gap {
					t.Fatalf("%v at %v: a gap of %v", c, now, gap)
				}
			}
		}
	}
}
