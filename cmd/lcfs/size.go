package main

import (
	"fmt"

	"lcfs/internal/status"
)

func size(n uint64) string { return status.Size(n) }

// some formats a count with its noun, in the singular or the plural.
func some(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprint(n, " ", what)
}
