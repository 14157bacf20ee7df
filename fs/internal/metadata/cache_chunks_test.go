package metadata

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wire"
)

// TestDoubtChunk checks that a server which contradicts even a new row cannot make each read ask
// the masters.
func TestDoubtChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &DB{fetch: &fetcher{cache: &cache{}}}
		chunks := &v.fetch.chunks
		v.DoubtChunk(7)
		chunks.put([]*wire.ChunkRow{{Id: 7}, {Id: 8}})
		if v.DoubtChunk(7); chunks.rows[7] == nil {
			t.Error("a new row is dropped")
		}
		time.Sleep(2 * doubtAge)
		if v.DoubtChunk(7); chunks.rows[7] != nil || chunks.rows[8] == nil {
			t.Errorf("rows left: %v", chunks.rows)
		}
	})
}
