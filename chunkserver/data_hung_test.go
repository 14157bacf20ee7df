package chunkserver

import (
	"errors"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// TestHungServer has a server stop reading while it keeps sending heartbeats, and then fails the
// chain. The writer gets the error at once. Only real sockets make a writer wait.
func TestHungServer(t *testing.T) {
	c := newCluster(t, 2)
	w := c.openForWriting()
	reached, release := c.faults[0].Block("chunkserver.append", 1)
	defer release()
	written := make(chan error, 1)
	go func() {
		var err error
		for p := make([]byte, 1<<20); err == nil; {
			err = w.chain.Append(64, p)
		}
		w.chain.Close()
		written <- err
	}()
	<-reached
	select {
	case err := <-written:
		t.Fatalf("it was to fill all buffers: %v", err)
	case <-time.After(time.Second):
	}
	c.gates[1].kill()
	select {
	case <-written:
	case <-time.After(time.Minute):
		t.Error("the writer waits for a server that does not read")
	}
}

// TestHungDisk makes one disk operation of the second server hang. The writer gets an error in
// time, and the next chunk is refused at once, until the disk answers.
func TestHungDisk(t *testing.T) {
	for _, point := range []string{"store.create", "store.sync"} {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			memnet.Run(t, func(t *testing.T) { testHungDisk(t, point) })
		})
	}
}

func testHungDisk(t *testing.T, point string) {
	c := newCluster(t, 2)
	reached, release := c.faults[1].Block(point, 1)
	failed := make(chan error, 1)
	go func() {
		row := c.openChunk()
		chain, err := c.data.Open(t.Context(), row)
		if err == nil {
			root := (&written{bytes: row.Header}).root(lcfs.ChunkHeaderSize)
			_, err = chain.Sync(t.Context(), lcfs.ChunkHeaderSize, root)
		}
		failed <- err
	}()
	<-reached
	hangs := func(what string, err error) {
		if !errors.Is(err, lcfs.Unavailable) || serverOf(err) != c.servers[1].id {
			t.Errorf("%s: got %v, want that %s is unavailable", what, err, c.servers[1].id)
		}
	}
	select {
	case err := <-failed:
		hangs("a chunk on it", err)
	case <-time.After(time.Minute):
		t.Error("the writer waits for a disk that hangs")
	}
	_, err := c.data.Open(t.Context(), c.openChunk())
	hangs("the next chunk", err)
	if u := c.servers[1].store.Usage(); len(u.Sick) != 1 || u.Free == 0 {
		t.Errorf("it tells the leader of %d failed disks, %d bytes free", len(u.Sick), u.Free)
	}
	release()
	harness.Await(t, "a healthy disk", func() bool { return len(c.servers[1].store.Usage().Sick) == 0 })
	check(t, c.openForWriting().append(1000))
}
