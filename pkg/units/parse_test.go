package units

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{"2T": 2 << 40, "2TiB": 2 << 40, "2Ti": 2 << 40, " 2 t ": 2 << 40, "2TB": 2e12,
		"1.5G": 3 << 29, ".5k": 512, "4.35MB": 4_350_000, "+100": 100, "0100B": 100, "0": 0, "9000P": math.MaxInt64} {
		if got, ok := ParseSize(text, 1000); !ok || got != want {
			t.Errorf("%q is %d (%v), want %d", text, got, ok, want)
		}
	}
	if got, _ := ParseSize("2GB", 1024); got != 2<<30 {
		t.Errorf("2GB of memory are %d bytes", got)
	}
	for _, text := range []string{"", "T", "0.1", "-1G", "2iB", "1,5G", "1e3", "2X"} {
		if got, ok := ParseSize(text, 1000); ok {
			t.Errorf("%q is read as %d", text, got)
		}
	}
}

// TestParseDuration reads times as people write them, and as `lcfs set` shows them.
func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"0": 0, "0s": 0, "0 d": 0, "250ms": 250 * time.Millisecond,
		"90m": 90 * time.Minute, " 7D ": 7 * Day, "1.5 days": 36 * time.Hour, "1 week 1d12h": 204 * time.Hour,
		"+2d": 2 * Day, ".5h": 30 * time.Minute, "-1h": -time.Hour, "5us": 5000} {
		for _, text := range []string{text, want.String()} {
			if got, ok := ParseDuration(text); !ok || got != want {
				t.Errorf("%q is %v (%v), want %v", text, got, ok, want)
			}
		}
	}
	for _, text := range []string{"", "7", "d", "1h30", "1 2h", "1,5h", "1 month", "1e3s", "nan", "300000w",
		strings.Repeat("9", 400) + "s"} {
		if got, ok := ParseDuration(text); ok {
			t.Errorf("%q is read as %v", text, got)
		}
	}
}
