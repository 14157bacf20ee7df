package retention

import (
	"slices"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"daily=7,weekly=4": "daily=7,weekly=4", " Monthly = 12 LAST=1\r\n": "last=1,monthly=12",
		"": "", "daily=0": "", "daily": "", "7": "", "daily=-1": "", "daily=10001": "", "daily=7,daily=1": "", "yearly=1": "",
	} {
		if r, err := Parse(text); r.String() != want || (err != nil) != (want == "") {
			t.Errorf("%q gives %q and %v, want %q", text, r, err, want)
		}
	}
}

func TestListExpired(t *testing.T) {
	days := []int{1, 20, 31, 33, 34, 40, 40} // of January 2026; the 33rd is a Monday
	for rule, want := range map[Rule][]int{
		{}:                    nil,
		{Last: 2}:             {1, 20, 31, 33, 34},
		{Daily: 2}:            {1, 20, 31, 33, 40},
		{Weekly: 4}:           {1, 33, 40},
		{Last: 2, Monthly: 9}: {1, 20, 33, 34},
	} {
		got := ListExpired(rule, days,
			func(day int) time.Time { return time.Date(2026, 1, day, 12, 0, 0, 0, time.UTC) })
		if !slices.Equal(got, want) {
			t.Errorf("%q lets %v expire, want %v", rule, got, want)
		}
	}
}

// TestReach adds an item at the start of each shortest period, for 250 days. Reach must never
// promise more than the rule keeps, and may promise only a little less.
func TestReach(t *testing.T) {
	const day = 24 * time.Hour
	for rule, slack := range map[Rule]time.Duration{
		{Hourly: 1}: 0, {Hourly: 24}: 0, {Daily: 7}: 0, {Weekly: 4}: 0, {Monthly: 3}: 3 * day,
		{Hourly: 24, Daily: 1}: 0, {Hourly: 2, Daily: 3}: time.Hour, {Hourly: 50, Daily: 2, Weekly: 2}: 0,
		{Hourly: 24, Daily: 7, Weekly: 4}: time.Hour, {Hourly: 24, Daily: 7, Weekly: 6}: time.Hour,
		{Last: 3, Daily: 7, Weekly: 6}: day, {Daily: 1, Monthly: 3}: 4 * day, {Weekly: 1, Monthly: 4}: 14 * day,
	} {
		start, least := time.Date(2026, 10, 1, 0, 0, 0, 0, time.UTC), 1000*day
		var items []time.Time
		for now := start; now.Sub(start) < 250*day; now = now.Add(time.Hour) {
			if period, _ := rule.PeriodStart(now); !period.Equal(now) {
				continue
			}
			items = append(items, now)
			expired := ListExpired(rule, items, func(at time.Time) time.Time { return at })
			items = slices.DeleteFunc(items, func(at time.Time) bool { return slices.Contains(expired, at) })
			if now.Sub(start) > 125*day {
				least = min(least, now.Sub(items[0]))
			}
		}
		if reach := rule.Reach(); reach > least || reach < least-slack {
			t.Errorf("%q promises %v, and keeps at least %v", rule, reach, least)
		}
	}
	if reach := (Rule{Last: 9}).Reach(); reach != 0 {
		t.Errorf("a rule without a period promises %v", reach)
	}
}

func TestTwoClocks(t *testing.T) {
	got := ListExpired(Rule{Hourly: 3}, []int64{1, 2, 9, 2, 9},
		func(hour int64) time.Time { return time.Unix(hour*3600, 0) })
	if !slices.Equal(got, []int64{2, 9}) {
		t.Errorf("two masters with different clocks let %v expire", got)
	}
}
