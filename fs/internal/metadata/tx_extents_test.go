package metadata

import (
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestFileReadThrough reads a large file with small extents from end to end. The number of cached
// extents stays below a limit.
func TestFileReadThrough(t *testing.T) {
	rows := make([]meta.Extent, 16384)
	for i := range rows {
		rows[i] = meta.Extent{Off: int64(i) * 4096, Len: 4096}
	}
	ws := newWindows()
	for i := range uint32(1000) {
		ws.put(i, &window{})
	}
	for i := range uint32(1000) {
		ws.loadExtents(i, rows)
		there, taken := 0, int64(0)
		for _, w := range ws.of {
			there += w.rows.count
			taken += w.storedBytes()
		}
		if there > maxRead+2*len(rows) || !ws.of[i].loaded || !ws.of[0].loaded {
			t.Fatalf("at window %d there are %d extents", i, there)
		}
		if ws.taken != taken || taken != 1000*lcfs.WindowSize {
			t.Fatalf("at window %d %d bytes are taken, want %d", i, ws.taken, taken)
		}
	}
}
