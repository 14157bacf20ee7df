package filedata

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// sweepCounter counts the reads of each context; client.WithSweep makes one for each sweep.
type sweepCounter struct {
	chunktest.Data
	mu    sync.Mutex
	reads map[context.Context]int
}

func (s *sweepCounter) Read(ctx context.Context, row *wire.ChunkRow, off uint32, dst []byte,
	accept func([]byte) error) error {
	s.mu.Lock()
	s.reads[ctx]++
	s.mu.Unlock()
	return s.Data.Read(ctx, row, off, dst, accept)
}

func TestPrefetchSweeps(t *testing.T) { harness.RunInVirtualTime(t, testPrefetchSweeps) }

func testPrefetchSweeps(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1)
	m.write(0, 24*unit)
	m.flush()
	cfg, servers := newConfig(c, 0), &sweepCounter{Data: chunktest.Data{Cluster: c}, reads: map[context.Context]int{}}
	cfg.Chunks.Servers = servers
	m.d = New(cfg)
	m.readInSteps(unit)
	m.d.Close()
	if alone := servers.reads[m.d.ctx]; alone > 4 || len(servers.reads) > 8 {
		t.Errorf("24 MiB take %d reads without a sweep, and %d sweeps", alone, len(servers.reads)-1)
	}
}

// TestPrefetchStopsAtEndOfChunk: no read starts the loads of two full chunks, and the next chunk is
// still prefetched.
func TestPrefetchStopsAtEndOfChunk(t *testing.T) {
	harness.RunInVirtualTime(t, testPrefetchStopsAtEndOfChunk)
}

func testPrefetchStopsAtEndOfChunk(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1)
	var mu sync.Mutex
	asked := map[lcfs.ChunkID]bool{}
	c.Fail = func(op chunktest.Op, id lcfs.ChunkID) error {
		mu.Lock()
		defer mu.Unlock()
		if op == chunktest.OpRead {
			asked[id] = true
		}
		return nil
	}
	m.write(0, 70*unit) // after Fail is set: the first chunk closes in the background
	m.flush()
	for off := 40 * unit; off < 60*unit; off += unit {
		m.read(off, unit)
		if synctest.Wait(); len(asked) > 1 {
			t.Fatalf("the read at %d MiB asks for the chunks %v", off/unit, asked)
		}
		clear(asked)
	}
	if n := c.Count().ReadBytes / unit; n != 30 {
		t.Errorf("%d MiB are fetched, want all from 40 to 70", n)
	}
}
