package keycmd

import (
	"errors"
	"strings"
	"time"

	"lcfs/pkg/units"
)

// expiry is the value of --until.
type expiry struct {
	given bool
	at    time.Time // zero = never
}

func (e *expiry) String() string { return "" }
func (e *expiry) Type() string   { return "DATE" }

func (e *expiry) Set(text string) (err error) {
	e.given = true
	e.at, err = parseExpiry(text, time.Now())
	return err
}

// parseExpiry parses a time in the future, or "never". A day stands for its last second.
func parseExpiry(text string, now time.Time) (at time.Time, err error) {
	const mostYears = 100
	if text = strings.ToUpper(strings.TrimSpace(text)); text == "NEVER" {
		return at, nil
	}
	d, ok := units.ParseDuration(text)
	at = now.Add(d).Truncate(time.Second)
	if day, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		at, ok = day.AddDate(0, 0, 1).Add(-time.Second), true
	}
	for _, layout := range []string{"2006-01-02 15:04", "2006-01-02T15:04", time.DateTime, untilLayout, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			at, ok = t, true
		}
	}
	switch {
	case !ok:
		return at, errors.New("want YYYY-MM-DD, 'YYYY-MM-DD HH:MM', a duration such as 30d, or never")
	case !at.After(now):
		return at, errors.New("want a time in the future")
	case at.After(now.AddDate(mostYears, 0, 0)):
		return at, errors.New("want a time within 100 years, or never")
	}
	return at, nil
}

const untilLayout = "2006-01-02 15:04 -0700"

// describeUntil returns the words that follow a key in a message, with a space in front, or "" for
// a key that never expires.
func describeUntil(at time.Time) string {
	switch text := at.Local().Format(untilLayout); {
	case at.IsZero():
		return ""
	case at.After(time.Now()):
		return " (until " + text + ")"
	default:
		return " (expired " + text + ")"
	}
}
