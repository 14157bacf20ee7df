package filecmd

import (
	"testing"
	"time"
)

func TestSnapshotAt(t *testing.T) {
	now := time.Date(2026, 12, 21, 14, 30, 0, 0, time.FixedZone("here", 3600))
	taken := map[string]time.Time{"before the upgrade": now.Add(-17 * time.Minute)}
	for name, at := range map[string]string{"2026-12-13_00.00": "2026-12-13T00:00:01+01:00",
		"2026-12-19_00.00": "2026-12-19T00:00:01+01:00", "2026-12-20_13.00": "2026-12-20T13:00:01+01:00",
		"2026-12-20_13.00-2": "2026-12-20T13:00:02+01:00", "2026-12-20_23.00": "2026-12-20T23:00:01+01:00",
		"2026-12-21_12.00": "2026-12-21T12:00:01Z", // the master has another time
		"2026-12-21_13.00": "2026-12-21T13:00:01Z"} {
		t, _ := time.Parse(time.RFC3339, at)
		taken[name] = t
	}
	for when, want := range map[string]string{
		"before the upgrade": "before the upgrade",
		"2026-12-20_13.00":   "2026-12-20_13.00",
		"now":                "before the upgrade",
		"14:00":              "2026-12-21_13.00",
		"13:59":              "2026-12-21_12.00",
		"13.30":              "2026-12-21_12.00",
		"15:00":              "2026-12-20_13.00-2", // of yesterday: today's is still to come
		"yesterday":          "2026-12-20_23.00",
		"2026-12-20":         "2026-12-20_23.00",
		"2026-12-20 22:59":   "2026-12-20_13.00-2",
		"2026-12-18":         "2026-12-13_00.00",
		"45m":                "2026-12-21_12.00",
		"2h":                 "2026-12-20_23.00",
		"1d":                 "2026-12-20_13.00-2",
		"1w":                 "2026-12-13_00.00",
		"2w":                 "",
		"2026-12-01":         "",
		"tomorrow":           "",
		"-3h":                "",
		"h":                  "",
	} {
		if got, err := snapshotAt(taken, when, now); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v, not %q", when, got, err, want)
		}
	}
}
