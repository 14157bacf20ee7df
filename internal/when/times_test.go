package when

import (
	"testing"
	"time"
)

func TestParseSince(t *testing.T) {
	zone := time.FixedZone("here", 3600)
	now := time.Date(2026, 12, 24, 13, 30, 0, 0, zone)
	day := func(d int) time.Time { return time.Date(2026, 12, d, 0, 0, 0, 0, zone) }
	for when, want := range map[string]time.Time{
		"2h": now.Add(-2 * time.Hour), "1h30m": now.Add(-90 * time.Minute), "2d": now.AddDate(0, 0, -2),
		"today": day(24), "yesterday": day(23), "2026-12-20": day(20), "2026-12-20 18:30": day(20).Add(18*time.Hour + 30*time.Minute),
		"2 weeks": now.AddDate(0, 0, -14), "1.5D": now.Add(-36 * time.Hour), "13:00": now.Add(-30 * time.Minute),
		" 13:29:50\r\n": now.Add(-10 * time.Second), "2026-12-24 13:29:59": now.Add(-time.Second), "2026-12-24T12:30:00Z": now,
		"2 hours ago": now.Add(-2 * time.Hour), "1 Second AGO": now.Add(-time.Second), "3d ago": now.AddDate(0, 0, -3),
		"yesterday 14:00": day(23).Add(14 * time.Hour), "Yesterday at 9.00": day(23).Add(9 * time.Hour),
		"today 14:00": day(24).Add(14 * time.Hour), "14:00": day(23).Add(14 * time.Hour),
	} {
		if got, err := ParseSince(when, now); err != nil || !got.Equal(want) {
			t.Errorf("%q is %v, %v; want %v", when, got, err, want)
		}
	}
	for _, when := range []string{"", "soon", "-2h", "x", "ago", "yesterday 25:00", "03.01.2027", "tomorrow 14:00"} {
		if got, err := ParseSince(when, now); err == nil {
			t.Errorf("%q is %v", when, got)
		}
	}
}
