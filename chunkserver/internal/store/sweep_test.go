package store

import (
	"math/rand/v2"
	"testing"
)

// TestSweepKeepsOrder: in whatever order the requests come, the disk gets each new range at the end
// of the last one, and no byte that was not asked for.
func TestSweepKeepsOrder(t *testing.T) {
	const size, requests = 1<<20 + 768, 8
	var w sweep
	for round := range int64(50) {
		from := round % 3 * size
		head, order := from, rand.Perm(requests)
		for _, i := range order {
			off := from + int64(i)*size
			w.prefetch(1, from, off, off+size, func(at, n int64) {
				if at < from || at > head || at+n > off+size {
					t.Fatalf("order %v: %d bytes at %d, with the head at %d", order, n, at, head)
				}
				head = max(head, at+n)
			})
		}
		if head != from+requests*size {
			t.Fatalf("order %v: the prefetch ends at %d", order, head)
		}
	}
}
