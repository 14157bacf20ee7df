package units

import (
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	for exact, rough := range map[string]string{"0s": "0s", "500ms": "0s", "1m30.5s": "90s", "10m": "10m", "1h": "1h",
		"1h30m": "90m", "1d": "1d", "1d12h": "36h", "7d": "7d", "365d1s": "365d", "2h0.001s": "2h"} {
		d, ok := ParseDuration(exact)
		if !ok || Duration(d) != exact || RoughDuration(d) != rough {
			t.Errorf("%s (%v) reads %s, and roughly %s", exact, d, Duration(d), RoughDuration(d))
		}
	}
	if got := Duration(-time.Second); got != "-1s" {
		t.Errorf("a negative time reads %s", got)
	}
}
