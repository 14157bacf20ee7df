package master

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// writeLostChunk writes a file into a chunk, which then loses all its replicas.
func (w codingCluster) writeLostChunk(size int) uint64 {
	w.t.Helper()
	id := w.write(size, true)
	w.awaitForm(id, "0 0")
	row := w.row(id)
	for i := range w.servers {
		if w.stopServer(i); row.Replica(lcfs.ServerID(fmt.Sprint("cs-", i))) == nil {
			continue
		}
		for _, path := range w.files(i, id) {
			if err := os.Remove(path); err != nil {
				w.t.Fatal(err)
			}
		}
	}
	for i := range w.servers {
		w.start(i)
	}
	harness.Await(w.t, "the loss", func() bool {
		page, _ := w.leader().replicas.Refiller.ListLost(0) // empty until all servers have reported
		return slices.ContainsFunc(page.Lost, func(c state.Chunk) bool { return c.ID == lcfs.ChunkID(id) })
	})
	return id
}

// wantMoveWithout waits for the request to empty an intact chunk, which must not name the lost one.
func (w codingCluster) wantMoveWithout(intact, lost uint64) {
	w.t.Helper()
	var asked *wire.Compact
	for !slices.Contains(asked.GetChunks(), intact) {
		asked = w.mount.awaitUnasked().GetCompact()
	}
	if slices.Contains(asked.Chunks, lost) {
		w.t.Error("the leader asks the mount to move a lost chunk")
	}
}

func TestLostChunkIsNotCompacted(t *testing.T) { inVirtualTime(t, testLostChunkIsNotCompacted) }

func testLostChunkIsNotCompacted(t *testing.T) {
	w := newCodingCluster(t, 2)
	w.garbage = state.WorthIt
	lost := w.writeLostChunk(1000)
	w.wantMoveWithout(w.write(1000, true), lost)
}

func TestLostChunkIsNotMerged(t *testing.T) { inVirtualTime(t, testLostChunkIsNotMerged) }

func testLostChunkIsNotMerged(t *testing.T) {
	w := newCodingCluster(t, 4)
	intact := w.write(codedSize/2, true)
	w.write(codedSize/2, true)
	lost := w.writeLostChunk(1000)
	w.setCoding("on", "0s")
	w.wantMoveWithout(intact, lost)
}

// TestLostChunkAwaitsRefill: the snapshots are spared before a fetch, and after one that gave up.
func TestLostChunkAwaitsRefill(t *testing.T) { inVirtualTime(t, testLostChunkAwaitsRefill) }

func testLostChunkAwaitsRefill(t *testing.T) {
	w := newCodingCluster(t, 2)
	lost := w.writeLostChunk(1000)
	if !w.leader().replicas.Refilling() {
		t.Error("snapshots may go while a chunk is lost")
	}
	w.unlink(lost)
	harness.Await(t, "the usual rule", func() bool { return !w.leader().replicas.Refilling() })
}
