package status

import "fmt"

// Size formats a number of bytes for people, with three digits, or four just below the next unit.
func Size(n uint64) string {
	f, unit := float64(n), 0
	for ; f >= 1023.5 && unit < 5; unit++ {
		f /= 1024
	}
	format := "%.3g %s"
	if f >= 100 {
		format = "%.0f %s" // %.3g would write 1000 as 1e+03
	}
	return fmt.Sprintf(format, f, []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}[unit])
}
