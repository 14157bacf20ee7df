package chunkserver

import (
	"bytes"
	"errors"
	"testing"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// TestCopyOrderedTwice: a copy that takes long is ordered again, and must not be disturbed by that.
func TestCopyOrderedTwice(t *testing.T) { memnet.Run(t, testCopyOrderedTwice) }

func testCopyOrderedTwice(t *testing.T) {
	c := newCluster(t, 2)
	row := c.openChunk()
	row.Replicas = row.Replicas[:1]
	chain, err := c.data.Open(t.Context(), row)
	check(t, err)
	w := &written{row: row, bytes: bytes.Clone(row.Header), chain: chain}
	check(t, w.append(1<<20))
	length, root := uint32(len(w.bytes)), w.root(len(w.bytes))
	_, err = chain.Sync(t.Context(), length, root)
	check(t, err)
	check(t, c.servers[0].store.Finalize(store.Final{Chunk: 1, Salt: lcfs.Salt(saltOf(row.Header)), Epoch: 7,
		Length: length, Root: root}))

	order := &wire.Copy{Chunk: row.Id, Header: row.Header, Epoch: 8, Length: length, Root: root[:],
		Sources: row.Replicas}
	reached, release := c.faults[1].Block("store.copy", 1)
	first := make(chan error, 1)
	go func() { first <- c.servers[1].copyChunk(t.Context(), order) }()
	<-reached
	if err := c.servers[1].copyChunk(t.Context(), order); !errors.Is(err, lcfs.Busy) {
		t.Errorf("second copy beside the first: %v", err)
	}
	release()
	check(t, <-first)
	check(t, c.servers[1].copyChunk(t.Context(), order)) // the report was lost
	c.checkDiskHasChunk(1, 1, root)
}
