package placement

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestRoom compares Room with storing one byte after another on the emptiest servers.
func TestRoom(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		free := make([]uint64, 1+rnd.IntN(6))
		for i := range free {
			free[i] = rnd.Uint64N(2 << rnd.IntN(7))
		}
		replicas := 1 + rnd.IntN(len(free))
		left, want := slices.Sorted(slices.Values(free)), uint64(0)
		for emptiest := left[len(left)-replicas:]; emptiest[0] > 0; want++ {
			for i := range emptiest {
				emptiest[i]--
			}
			slices.Sort(left)
		}
		if got := Room(free, replicas); got != want {
			t.Fatalf("%d replicas on %v: room for %d, want %d", replicas, free, got, want)
		}
	}
}
