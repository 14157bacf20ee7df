package admin

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	day     = 24 * time.Hour
	maxAge  = 365 * day
	wantAge = "a time from 0 to 365d, such as 30m, 24h or 7d"
)

var (
	agePart  = regexp.MustCompile(`^\s*(\d+(?:\.\d+)?)\s*([a-z]+)\s*`)
	ageUnits = map[string]time.Duration{
		"ms": time.Millisecond,
		"s":  time.Second, "sec": time.Second, "second": time.Second, "seconds": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute, "minutes": time.Minute,
		"h": time.Hour, "hour": time.Hour, "hours": time.Hour,
		"d": day, "day": day, "days": day,
		"w": 7 * day, "week": 7 * day, "weeks": 7 * day,
	}
)

// parseAge reads a time in lower case, such as "0", "1h30m", "1.5d" or "2 weeks", up to maxAge.
func parseAge(text string) (age time.Duration, ok bool) {
	if text == "0" {
		return 0, true
	}
	sum := 0.0
	for rest := text; rest != ""; {
		part := agePart.FindStringSubmatch(rest)
		if part == nil || ageUnits[part[2]] == 0 {
			return 0, false
		}
		n, _ := strconv.ParseFloat(part[1], 64) // too many digits give +Inf
		sum += n * float64(ageUnits[part[2]])
		rest = strings.TrimPrefix(rest, part[0])
	}
	if text == "" || sum > float64(maxAge) {
		return 0, false
	}
	return time.Duration(sum).Round(time.Millisecond), true
}
