package replicas

import (
	"testing"

	"lcfs/master/internal/state"
)

// TestSnapshotsAreNotCompacted: a chunk's live bytes move only if the chunk can be erased
// afterwards. Garbage in a chunk that a snapshot holds in place counts as space that dropping the
// snapshot would free.
func TestSnapshotsAreNotCompacted(t *testing.T) {
	c := &state.Chunk{State: state.ChunkClosed, Length: 64 << 20, Live: 1 << 20, Changed: 1}
	if now, _ := (pins{}).wins(c, true); !now || c.Dead() < state.WorthIt {
		t.Error("a chunk that is mostly dead stays")
	}
	c.Kept = 1
	if now, later := (pins{}).wins(c, true); now || !later || c.Dead() < state.WorthIt {
		t.Errorf("of a chunk that a snapshot keeps %d bytes are dead; it can go: %v, later %v", c.Dead(), now, later)
	}
}

// TestPins: a chunk that was closed before a snapshot was taken has files that stay in that, too.
func TestPins(t *testing.T) {
	p := pins{stays: 10, goes: 20}
	for _, c := range []struct {
		closed            int64
		tight, now, later bool
	}{
		{5, false, false, false}, {5, true, false, false}, // never, as long as somebody keeps the snapshot
		{15, false, true, true}, {15, true, false, true}, // there would be less room for a month
		{25, false, true, true}, {25, true, true, true},
	} {
		if now, later := p.wins(&state.Chunk{Changed: c.closed}, c.tight); now != c.now || later != c.later {
			t.Errorf("closed at %d, tight %v: %v, later %v", c.closed, c.tight, now, later)
		}
	}
}
