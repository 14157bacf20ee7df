package replicas

import (
	"fmt"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestEven moves chunks for as long as one server gives to another, and expects all to be within a
// tenth of one another then, with hardly more moved than had to be.
func TestEven(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		what string
		all  []serverFill
	}{
		{"two empty ones join on small disks", []serverFill{{"a", 18 * gib / 10, 2 * gib}, {"b", 17 * gib / 10, 2 * gib},
			{"c", 18 * gib / 10, 2 * gib}, {"d", 0, 2 * gib}, {"e", 0, 2 * gib}}},
		{"disks of different sizes", []serverFill{{"a", 90 * gib, 100 * gib}, {"b", 100 * gib, 400 * gib}, {"c", 0, 50 * gib}}},
		{"nearly even", []serverFill{{"a", 50 * gib, 100 * gib}, {"b", 46 * gib, 100 * gib}}},
	} {
		should, moved := bytesToRebalance(c.all), int64(0)
		for {
			from := slices.MaxFunc(c.all, compareFills)
			to := slices.MinFunc(c.all, compareFills)
			if !from.shouldMoveChunkTo(&to) {
				if from.usedFraction()-to.usedFraction() > 0.1 {
					t.Errorf("%s: ends with %s", c.what, describeFills(c.all))
				}
				break
			}
			for i := range c.all {
				switch c.all[i].id {
				case from.id:
					c.all[i].used -= lcfs.MaxChunkSize
				case to.id:
					c.all[i].used += lcfs.MaxChunkSize
				}
			}
			if moved += lcfs.MaxChunkSize; moved > 2*should+lcfs.MaxChunkSize {
				t.Fatalf("%s: %d MiB should move, and still more do: %s", c.what, should>>20, describeFills(c.all))
			}
		}
		if moved < should/2 {
			t.Errorf("%s: %d MiB have moved, and %d should", c.what, moved>>20, should>>20)
		}
	}
}

func describeFills(all []serverFill) (text string) {
	for _, s := range all {
		text += fmt.Sprintf("%s %.0f%% ", s.id, 100*s.usedFraction())
	}
	return text
}
