package master

import "testing"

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
