package replicas

import (
	"testing"

	"lcfs/master/internal/state"
)

// TestWorthMerging: merging must not store shared bytes twice.
func TestWorthMerging(t *testing.T) {
	for name, c := range map[string]struct {
		state.Chunk
		want bool
	}{
		"with the bytes of files":      {state.Chunk{Live: 900}, true},
		"that is held for a backup":    {state.Chunk{}, false},
		"with bytes of a snapshot":     {state.Chunk{Live: 400, Kept: 500}, false},
		"with bytes that clones share": {state.Chunk{Live: 1800}, false},
	} {
		if c.Length = 1000; isWorthMerging(&c.Chunk) != c.want {
			t.Errorf("a chunk %s: want merging to be %v", name, c.want)
		}
	}
}
