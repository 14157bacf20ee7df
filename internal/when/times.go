package when

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// snapshotNames is the layout of the names of scheduled snapshots, in the master's local time.
const snapshotNames = "2006-01-02_15.04"

// examples end the remedy for a text that is no time.
const examples = "yesterday, 14:00, 'yesterday 14:00', 2026-12-20, or an age such as 2h"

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
	if d, inDays, ok := parseAge(when); ok && inDays { // the same hour, also across a change of the clocks
		return now.AddDate(0, 0, -int(d/units.Day)), nil
	} else if ok {
		return now.Add(-d), nil
	}
	if t, ok := parseDateAndTime(when, now.Location()); ok {
		return t, nil
	}
	if t, err := time.ParseInLocation(time.DateOnly, when, now.Location()); err == nil {
		return t.AddDate(0, 0, 1).Add(-time.Second), nil
	}
	if t, ok := parseTimeOfDay(when, now); ok {
		return t, nil
	}
	return time.Time{}, lcfs.WithRemedy(fmt.Errorf("%.100q is not a time", when), "give %s", examples)
}

// parseAge reads "2h" and "2 hours ago". inDays means that the text counts whole days or weeks.
func parseAge(text string) (d time.Duration, inDays, ok bool) {
	text = strings.TrimSuffix(strings.ToLower(text), "ago")
	d, ok = units.ParseDuration(strings.TrimSpace(text))
	return d, d%units.Day == 0 && dayUnit.MatchString(text), ok && d >= 0
}

var (
	dayUnit   = regexp.MustCompile(`\d\s*[dw]`)
	timeOfDay = regexp.MustCompile(`^(?:(today|yesterday),?\s+(?:at\s+)?)?([\d:.]+)$`)
)

// parseTimeOfDay reads "yesterday 14:00". Without a day, the time is the last such one.
func parseTimeOfDay(text string, now time.Time) (time.Time, bool) {
	m := timeOfDay.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return time.Time{}, false
	}
	day, clock := m[1], strings.ReplaceAll(m[2], ".", ":")
	for _, layout := range []string{"15:04", time.TimeOnly} {
		t, err := time.Parse(layout, clock)
		if err != nil {
			continue
		}
		on := func(day int) time.Time {
			return time.Date(now.Year(), now.Month(), day, t.Hour(), t.Minute(), t.Second(), 0, now.Location())
		}
		if day == "yesterday" || (day == "" && on(now.Day()).After(now)) {
			return on(now.Day() - 1), true
		}
		return on(now.Day()), true
	}
	return time.Time{}, false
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
