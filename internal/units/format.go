package units

import (
	"fmt"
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

// RoughDuration formats a duration for people, rounded down to one unit.
func RoughDuration(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/Day)
}
