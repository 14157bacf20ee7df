package replicas

import (
	"testing"

	"lcfs/master/internal/state"
)

// TestPins: a chunk that was closed before a snapshot was taken has files that stay in that, too.
// Snapshots stop its compaction only if space is tight.
func TestPins(t *testing.T) {
	p := snapshotPins{state.AllVolumes: {goes: 20}, state.OnlyVolume(0): {stays: 10}, state.OnlyVolume(7): {99, 99}}
	for name, c := range map[string]struct {
		state.Chunk
		room                     int64
		now, later, roomy, tight bool
	}{
		"in no snapshot":                   {state.Chunk{Changed: 25, Live: 400}, 0, true, true, true, true},
		"with bytes of a snapshot":         {state.Chunk{Changed: 25, Live: 100, Kept: 1}, 999, false, true, true, false},
		"in a scheduled snapshot":          {state.Chunk{Changed: 15, Live: 100}, 999, false, true, true, false},
		"in a named snapshot":              {state.Chunk{Changed: 5, Live: 400}, 999, false, false, true, false},
		"nearly empty in a named snapshot": {state.Chunk{Changed: 5, Live: 100}, 999, false, false, true, true},
		"the same without room":            {state.Chunk{Changed: 5, Live: 100}, 99, false, false, true, false},
		"only in snapshots":                {state.Chunk{Changed: 5, Kept: 100}, 999, false, false, false, false},
	} {
		c.Length = 1000
		now, later := p.compactionFrees(&c.Chunk)
		roomy, tight := p.allowsCompaction(&c.Chunk, false, 0), p.allowsCompaction(&c.Chunk, true, c.room)
		if now != c.now ||
			later != c.later || roomy != c.roomy || tight != c.tight {
			t.Errorf("a chunk %s: wins %v, later %v; compacted %v, and if space is tight %v", name, now, later, roomy, tight)
		}
	}
}
