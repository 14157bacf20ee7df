package client

import (
	"testing"

	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// TestSweepKeepsServer: the reads of a sweep stay with their server while it is busy, but not once
// it is in doubt. The next server reads only what it is asked for.
func TestSweepKeepsServer(t *testing.T) {
	a, b := &server{id: "a"}, &server{id: "b"}
	d := NewData(Config{})
	defer d.Close()
	d.servers["a"], d.servers["b"] = a, b
	row := &wire.ChunkRow{Replicas: []*wire.Replica{{Server: "a"}, {Server: "b"}}}
	w := sweepOf(WithSweep(t.Context(), 100, 900))
	want := func(when string, w *sweep, s *server, before uint32) {
		t.Helper()
		first := d.rankReplicas(seal.Header{}, row, w)[0].Server
		if got := w.countBefore(first, 300); first != s.id || got != before {
			t.Errorf("%s: %s is asked, with %d bytes before", when, first, got)
		}
	}
	want("at first", w, a, 200)
	a.busy = 8
	want("a is busy", w, a, 200)
	want("another read", nil, b, 0)
	want("another sweep", sweepOf(WithSweep(t.Context(), 0, 900)), b, 300)
	d.deprioritizeServer("a")
	want("a was late", w, b, 0)
}
