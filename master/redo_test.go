package master

import (
	"fmt"
	"testing"

	"lcfs/master/internal/replicas"
)

// TestRedoOutlivesFailures: what only the masters have reaches a disk as soon as one works
// again, however long that takes.
func TestRedoOutlivesFailures(t *testing.T) {
	for _, servers := range []int{1, 2} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			t.Parallel()
			w := newWard(t, servers, servers)
			w.redo = true
			for _, s := range w.servers {
				s.cfg.Fault.Fail("store.finalize", 1, nil)
				s.cfg.Fault.Fail("store.finalize", 2, nil)
			}
			w.write(10_000, true)
			waitFor(t, "all servers to fail",
				func() bool { return w.m.leading.Load().replicas.Backlog().Waits[replicas.Compare] == 1 })
			w.ahead.Add(int64(2 * replicas.RepairDelay))
			w.healthy(servers)
		})
	}
}
