package units

import (
	"math"
	"math/big"
	"regexp"
	"strings"
	"time"
)

func normalize(text string) string { return strings.ToLower(strings.TrimSpace(text)) }

// ParseSwitch reads on, yes, true, t or 1, and their opposites.
func ParseSwitch(text string) (on, ok bool) {
	switch normalize(text) {
	case "on", "yes", "true", "t", "1":
		return true, true
	case "off", "no", "false", "f", "0":
		return false, true
	}
	return false, false
}

const number = `\+?(\d+\.?\d*|\.\d+)`

var numberWithPrefix = regexp.MustCompile(`^` + number + ` *([kmgtp]?)(ib|i|b|)$`)

// ParseSize reads a number of bytes, such as "100", "1.5G" or "2 TiB". K, Ki and KiB are 1024
// bytes, and KB is kb bytes: 1000 as in GNU programs, or 1024 as is usual for memory. The result is
// rounded down, and is math.MaxInt64 for all larger sizes.
func ParseSize(text string, kb int64) (bytes int64, ok bool) {
	return parseNumber(text, map[string]int64{"": 1024, "i": 1024, "ib": 1024, "b": kb})
}

// ParseCount is like ParseSize, for a number of things, such as "50k" or "1M", a million.
func ParseCount(text string) (n int64, ok bool) { return parseNumber(text, map[string]int64{"": 1000}) }

// parseNumber reads a number with a prefix from k to p. bases has the factor between two prefixes
// for each allowed ending.
func parseNumber(text string, bases map[string]int64) (int64, bool) {
	m := numberWithPrefix.FindStringSubmatch(normalize(text))
	if m == nil {
		return 0, false
	}
	exact, ok := new(big.Rat).SetString(m[1])
	prefix, ending := m[2], m[3]
	if !ok || bases[ending] == 0 || prefix == "" && (strings.HasPrefix(ending, "i") || !exact.IsInt()) {
		return 0, false
	}
	if prefix != "" {
		for range strings.Index("kmgtp", prefix) + 1 {
			exact.Mul(exact, big.NewRat(bases[ending], 1))
		}
	}
	if n := new(big.Int).Quo(exact.Num(), exact.Denom()); n.IsInt64() {
		return n.Int64(), true
	}
	return math.MaxInt64, true
}

// Day is 24 hours.
const Day = 24 * time.Hour

var (
	durationPart  = regexp.MustCompile(`^` + number + `\s*(\pL+)\s*`)
	durationUnits = map[string]time.Duration{
		"ms": time.Millisecond,
		"s":  time.Second, "sec": time.Second, "second": time.Second, "seconds": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute, "minutes": time.Minute,
		"h": time.Hour, "hour": time.Hour, "hours": time.Hour,
		"d": Day, "day": Day, "days": Day,
		"w": 7 * Day, "week": 7 * Day, "weeks": 7 * Day,
	}
)

// ParseDuration reads a length of time, such as "0", "1h30m", "1.5d" or "2 weeks", and all that
// time.ParseDuration reads. So the result may be negative.
func ParseDuration(text string) (d time.Duration, ok bool) {
	text = normalize(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, true
	}
	var sum big.Rat
	for rest := text; rest != ""; {
		part := durationPart.FindStringSubmatch(rest)
		if part == nil || durationUnits[part[2]] == 0 {
			return 0, false
		}
		n, ok := new(big.Rat).SetString(part[1])
		if !ok {
			return 0, false
		}
		sum.Add(&sum, n.Mul(n, big.NewRat(int64(durationUnits[part[2]]), 1)))
		rest = rest[len(part[0]):]
	}
	n := new(big.Int).Quo(sum.Num(), sum.Denom())
	return time.Duration(n.Int64()), text != "" && n.IsInt64()
}
