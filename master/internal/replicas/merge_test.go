package replicas

import (
	"testing"

	"lcfs/master/internal/state"
)

// TestWorthMerging: merging must not store bytes twice for good.
func TestWorthMerging(t *testing.T) {
	for name, c := range map[string]struct {
		state.Chunk
		want bool
	}{
		"in scheduled snapshots only":  {state.Chunk{Live: 900, Changed: 15}, true},
		"in a snapshot of a person":    {state.Chunk{Live: 900, Changed: 5}, false},
		"with bytes of a snapshot":     {state.Chunk{Live: 400, Kept: 500, Changed: 25}, false},
		"with bytes that clones share": {state.Chunk{Live: 1800, Changed: 25}, false},
	} {
		if c.Length = 1000; worthMerging(&c.Chunk, pins{stays: 10, goes: 20}) != c.want {
			t.Errorf("a chunk %s: want merging to be %v", name, c.want)
		}
	}
}
