package admin

import (
	"strings"
	"testing"
	"time"
)

// TestParseAge reads times as people write them, and as `lcfs set` shows them.
func TestParseAge(t *testing.T) {
	for text, want := range map[string]time.Duration{"0": 0, "0s": 0, "0 d": 0, "250ms": 250 * time.Millisecond,
		"90m": 90 * time.Minute, "7d": 7 * day, "1.5 days": 36 * time.Hour, "1 week 1d12h": 204 * time.Hour,
		"365d": maxAge} {
		if got, ok := parseAge(text); !ok || got != want {
			t.Errorf("%q is %v (%v), want %v", text, got, ok, want)
		}
		if got, ok := parseAge(want.String()); !ok || got != want {
			t.Errorf("%v is read as %v (%v)", want, got, ok)
		}
	}
	for _, text := range []string{"", "7", "d", "-1h", "1h30", "1 2h", "1,5h", "1 month", "365d1s", "1e3s", "nan",
		"300000w", strings.Repeat("9", 400) + "s"} {
		if got, ok := parseAge(text); ok {
			t.Errorf("%q is read as %v", text, got)
		}
	}
}
