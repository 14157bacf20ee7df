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

func TestTwoClocks(t *testing.T) {
	got := ListExpired(Rule{Hourly: 3}, []int64{1, 2, 9, 2, 9},
		func(hour int64) time.Time { return time.Unix(hour*3600, 0) })
	if !slices.Equal(got, []int64{2, 9}) {
		t.Errorf("two masters with different clocks let %v expire", got)
	}
}
