package master

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"lcfs/master/internal/replicas"
	"lcfs/test/harness"
)

// TestRedoOutlivesFailures: what only the masters have reaches a disk as soon as one works
// again, however long that takes.
func TestRedoOutlivesFailures(t *testing.T) {
	for _, servers := range []int{1, 2} {
		runCase(t, fmt.Sprint(servers), func(t *testing.T) {
			w := newCheckedCluster(t, servers, servers)
			w.redo = true
			for _, s := range w.servers {
				s.cfg.Fault.Fail("store.finalize", 1, nil)
				s.cfg.Fault.Fail("store.finalize", 2, nil)
			}
			w.write(10_000, true)
			harness.Await(t, "all servers to fail",
				func() bool { return w.m.leading.Load().replicas.Backlog().Waits[replicas.Compare] == 1 })
			time.Sleep(2 * replicas.RepairDelay)
			w.awaitHealthy(servers)
		})
	}
}

// TestRedoOutlivesSlowFailure: one server fails to finalize while the other has yet to answer. The
// other then fails for good, so the redo can reach only the first server's replica.
func TestRedoOutlivesSlowFailure(t *testing.T) { inVirtualTime(t, testRedoOutlivesSlowFailure) }

func testRedoOutlivesSlowFailure(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	w.redo = true
	slow, quick := w.servers[0].cfg.Fault, w.servers[1].cfg.Fault
	_, release := slow.Block("store.finalize", 1)
	release = sync.OnceFunc(release)
	defer release()
	slow.Fail("store.finalize", 0, nil)
	quick.Fail("store.finalize", 1, nil)
	w.write(10_000, true)
	repair := w.m.leading.Load().replicas
	harness.Await(t, "repair to meet the chunk", func() bool { return repair.Backlog().Chunks == 1 })
	release()
	w.awaitHealthy(2)
}
