package master

import (
	"errors"
	"os"
	"testing"
)

// TestRebuiltShardComesBack: a second copy of a shard leaves the margin as it is, so the state's
// counters do not show it. The leader erases it all the same.
func TestRebuiltShardComesBack(t *testing.T) { inVirtualTime(t, testRebuiltShardComesBack) }

func testRebuiltShardComesBack(t *testing.T) {
	w := newCodingCluster(t, 4)
	id := w.write(codedSize, true)
	w.setCoding("on", "0s")
	w.awaitAndCheckForm(id, "1 2 3")
	away := w.holder(id, 1)
	i := int(away[len(away)-1] - '0')
	w.stopServer(i)
	w.awaitAndCheckForm(id, "1 2 3")
	w.start(i)
	w.awaitAndCheckForm(id, "1 2 3")
}

func TestOffAfterFirstShard(t *testing.T) { inVirtualTime(t, testOffAfterFirstShard) }

func testOffAfterFirstShard(t *testing.T) {
	w := newCodingCluster(t, 4)
	id := w.write(codedSize, true)
	w.awaitForm(id, "0 0")
	reached, release := w.holdCopies(anyServer)
	w.setCoding("on", "0s")
	reached()
	w.setCoding("off", "0s")
	release()
	w.awaitAndCheckForm(id, "0 0")
}

// TestShardRotsAfterItsProof damages a shard whose server has just found it intact. Only the
// leader's decoding then shows the damage, and must lead to a repair.
func TestShardRotsAfterItsProof(t *testing.T) { inVirtualTime(t, testShardRotsAfterItsProof) }

func testShardRotsAfterItsProof(t *testing.T) {
	w := newCodingCluster(t, 4)
	id, release := w.convertHalf()
	holder := w.server(string(w.holder(id, 2))) // the leader decodes the chunk's first leaf from its shard
	f, err := os.OpenFile(w.glob(holder, "chunks/*/*.shard")[0], os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("rot in the first leaf"), 1000)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	release()
	w.awaitAndCheckForm(id, "1 2 3")
}
