package store

import (
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

// TestCopyFails: an earlier replica stays in use until the copy that replaces it is in place.
func TestCopyFails(t *testing.T) {
	t.Parallel()
	for _, point := range []string{"store.copy", "store.leaves"} {
		h := newStore(t)
		c, r := h.createReplica(1)
		check(t, c.append(r, 300_000))
		length := len(c.bytes)
		_, _, leaves, err := r.Leaves()
		check(t, err)
		h.faults.Fail(point, 1, nil)
		for _, fails := range []bool{true, false} {
			copied, err := h.BeginCopy(Target{Header: [64]byte(c.bytes), Epoch: 6, Tree: merkle.BLAKE3,
				Length: uint32(length), Root: c.root(length), Leaves: leaves})
			check(t, err)
			if n := copied.Reuse(r); n != len(leaves) {
				t.Errorf("%s: %d leaves of %d are there", point, n, len(leaves))
			}
			if err := copied.Finish(); (err != nil) != fails {
				t.Errorf("%s: %v", point, err)
			}
			c.checkStored(t, h.Store, length)
		}
		if now, err := h.Get(1); err != nil || now.Epoch != 6 {
			t.Errorf("%s: %v, %v", point, now, err)
		}
		wantKind(t, "finalize the replica that was replaced", h.Finalize(c.finalOrder(length, length)), lcfs.NotFound)
		check(t, h.Erase(1, c.Salt, 5))
		c.checkStored(t, h.Store, length)
	}
}
