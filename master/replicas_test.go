package master

import (
	"fmt"
	"testing"

	"lcfs/test/harness"
)

// TestLonelyChunk is opened while one of two chunkservers is away. Once that is back, the mount has
// to go on in another chunk, at once.
func TestLonelyChunk(t *testing.T) { inVirtualTime(t, testLonelyChunk) }

func testLonelyChunk(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	w.stopServer(0)
	harness.Await(t, "its death", func() bool { return len(w.mount.servers.Load().ids) == 1 })
	w.write(100_000, false)
	w.start(0)
	w.awaitHealthy(2)
}

// TestReplicasChange: chunks follow the setting, up and down.
func TestReplicasChange(t *testing.T) { inVirtualTime(t, testReplicasChange) }

func testReplicasChange(t *testing.T) {
	w := newCheckedCluster(t, 3, 1)
	for _, n := range []int{1, 3, 1} {
		w.write(100_000, true)
		w.write(100_000, n < 3) // the mount has to go on in another
		if err := w.m.leading.Load().admin.ChangeSettings(map[string]string{"replicas": fmt.Sprint(n)}); err != nil {
			t.Fatal(err)
		}
		w.awaitHealthy(n)
	}
}

// TestSurplusIsProven damages one replica of each chunk, on either server, when only one is wanted
// any more: none goes before the other has shown that it is right.
func TestSurplusIsProven(t *testing.T) { inVirtualTime(t, testSurplusIsProven) }

func testSurplusIsProven(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	for range 4 {
		w.write(100_000, true)
	}
	w.awaitHealthy(2)
	for i, id := range w.chunks {
		w.change(w.files(i%2, id)[0], func(b []byte) []byte { return b[:70_000] })
	}
	if err := w.m.leading.Load().admin.ChangeSettings(map[string]string{"replicas": "1"}); err != nil {
		t.Fatal(err)
	}
	w.awaitHealthy(1)
}
