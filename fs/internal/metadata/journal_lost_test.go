package metadata

import (
	"testing"

	"lcfs/pkg/lcfs"
)

// TestBatchIsLostOnce: the end of a session gives up the batches in flight, and then each of them
// gets its answer. No change may be saved twice.
func TestBatchIsLostOnce(t *testing.T) {
	lost, b := lostBatches{cache: new(cache), keep: struct{ LossHandler }{}}, newBatch()
	lost.add(b, lcfs.Fenced)
	lost.add(b, lcfs.Fenced)
	if len(lost.batches) != 1 {
		t.Errorf("one batch is lost %d times", len(lost.batches))
	}
}
