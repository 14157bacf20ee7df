package when

import (
	"fmt"
	"strings"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// snapshotNames is the layout of the names of scheduled snapshots, in the master's local time.
const snapshotNames = "2006-01-02_15.04"

// ParseMoment parses a time as a person writes it. A day stands for its end.
func ParseMoment(when string, now time.Time) (time.Time, error) {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, now.Location())
	when = strings.TrimSpace(when)
	switch strings.ToLower(when) {
	case "now", "today":
		return now, nil
	case "yesterday":
		return today.Add(-time.Second), nil
	}
	if d, ok := units.ParseDuration(when); ok && d >= 0 {
		if d%units.Day == 0 && strings.ContainsAny(when, "dwDW") { // the same hour, also across a change of the clocks
			return now.AddDate(0, 0, -int(d/units.Day)), nil
		}
		return now.Add(-d), nil
	}
	if t, ok := parseDateAndTime(when, now.Location()); ok {
		return t, nil
	}
	if t, err := time.ParseInLocation(time.DateOnly, when, now.Location()); err == nil {
		return t.AddDate(0, 0, 1).Add(-time.Second), nil
	}
	for _, layout := range []string{"15:04", time.TimeOnly} {
		t, err := time.Parse(layout, strings.ReplaceAll(when, ".", ":"))
		if err != nil {
			continue
		}
		at := time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location())
		if at.After(now) {
			at = at.AddDate(0, 0, -1)
		}
		return at, nil
	}
	return time.Time{}, fmt.Errorf("%q is not a time", when)
}

func parseDateAndTime(text string, zone *time.Location) (time.Time, bool) {
	for _, layout := range []string{snapshotNames, "2006-01-02 15:04", "2006-01-02T15:04", time.DateTime,
		"2006-01-02T15:04:05", time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// ParseSince parses the value of --since. A day stands for its beginning.
func ParseSince(when string, now time.Time) (time.Time, error) {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, now.Location())
	when = strings.TrimSpace(when)
	switch strings.ToLower(when) {
	case "":
		return now, lcfs.Errorf("read time", lcfs.Invalid, "it is empty")
	case "today":
		return today, nil
	case "yesterday":
		return today.AddDate(0, 0, -1), nil
	}
	if t, err := time.ParseInLocation(time.DateOnly, when, now.Location()); err == nil {
		return t, nil
	}
	return ParseMoment(when, now)
}
