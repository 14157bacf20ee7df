package units

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Count formats a count with its noun, in the singular or the plural.
func Count[N int | int64 | uint64](n N, noun string) string {
	if words, ok := strings.CutSuffix(noun, "copy"); n != 1 && ok {
		noun = words + "copies"
	} else if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// CountFiles is Count for files and directories together.
func CountFiles(n uint64) string {
	if n == 1 {
		return "1 file or directory"
	}
	return fmt.Sprint(n, " files and directories")
}

// Duration formats a duration exactly, as options and settings take it: 7d, 1h30m, 500ms.
func Duration(d time.Duration) string {
	if d < time.Second {
		return d.String()
	}
	var text string
	for i, unit := range []time.Duration{Day, time.Hour, time.Minute} {
		if d >= unit {
			text, d = fmt.Sprintf("%s%d%c", text, d/unit, "dhm"[i]), d%unit
		}
	}
	if d > 0 {
		text += strconv.FormatFloat(d.Seconds(), 'f', -1, 64) + "s"
	}
	return text
}

// RoughDuration is Duration, rounded down to one unit.
func RoughDuration(d time.Duration) string {
	for i, unit := range []time.Duration{Day, time.Hour, time.Minute} {
		if d >= 2*unit || d == unit {
			return fmt.Sprintf("%d%c", d/unit, "dhm"[i])
		}
	}
	return fmt.Sprintf("%ds", d/time.Second)
}

// Switch formats a value of ParseSwitch.
func Switch(on bool) string {
	if on {
		return "on"
	}
	return "off"
}
