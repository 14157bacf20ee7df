package chunkservers

import (
	"log/slog"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestFailedCopy: a replica that could not be copied is STALE, but not one that a
// server is still busy with.
func TestFailedCopy(t *testing.T) {
	for kind, stale := range map[lcfs.Kind]bool{lcfs.Unavailable: true, lcfs.Busy: false} {
		c := &Stream{all: &Servers{log: slog.New(slog.DiscardHandler)},
			orders: map[lcfs.ChunkID]*order{1: {id: 5, copies: true}}}
		r := &wire.Report{Id: 5, Kind: uint32(kind),
			Body: &wire.Report_Finalized{Finalized: &wire.Finalized{Chunk: 1, Epoch: 7}}}
		if _, is := c.noteFailedOrder(r, 1, 7).(*state.MarkStale); is != stale {
			t.Errorf("%v: STALE %v, want %v", kind, is, stale)
		}
	}
}
