package ops_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestRenewRemovedFile: a large file has no name any more, but another mount has it open. The
// renewal cannot change the file, and waits for its close without scanning all the time.
func TestRenewRemovedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		m, other := w.mount(t, false), w.mount(t, false)
		f := m.create(t, root, "f", meta.TypeFile|0o644)
		m.commitCell(t, f, lcfs.WindowSize, 1)
		_, err := other.Open(bg, f, false)
		must(t, err)
		must(t, other.Unlink(bg, root, "f"))
		w.rotateKey(t)
		w.Answer = func(*wire.Get, *wire.Rows) { time.Sleep(time.Millisecond) } // time passes in a loop, too
		time.AfterFunc(10*time.Second, func() { other.Release(f) })
		worker := w.newRenewalWorker(m)
		must(t, worker.Run(bg))
		if n := worker.Progress().Renewed; n > 20 {
			t.Errorf("%d tries for two inodes", n)
		}
	})
}
