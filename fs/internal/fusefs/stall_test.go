package fusefs

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// TestWaitForClosesSkipsStall: the close that frees a lock has stood still with the mount.
func TestWaitForClosesSkipsStall(t *testing.T) {
	checkWaitSkipsStall(t, lateClose, func(r *request) {
		r.unique, r.readAt = 4, time.Now() // request 2 is never handled
		r.awaitCloses()
	})
}

// TestWaitForSizeSkipsStall: a program that sees the size before the kernel does may get SIGBUS.
func TestWaitForSizeSkipsStall(t *testing.T) {
	checkWaitSkipsStall(t, maxReaderWait, func(r *request) {
		holder := slowHolder{release: make(chan struct{})}
		defer close(holder.release)
		r.conn.holder = holder
		var a ops.Attr
		a.Ino, a.Mode, a.Size = 2, unix.S_IFREG, 1
		(&resizeTracker{last: map[lcfs.Ino]resize{2: {}}}).raiseKernelSize(r, &a, 0)
	})
}

type slowHolder struct {
	handover.Holder
	release chan struct{}
}

func (h slowHolder) Notify([]byte, int) { <-h.release }

// TestWaitForMoveSkipsStall: a second try that meets the old entry gives the program ESTALE.
func TestWaitForMoveSkipsStall(t *testing.T) {
	checkWaitSkipsStall(t, patience, func(r *request) {
		m, fs := &dirMove{ino: 2, from: place{dir: 3}}, new(filesystem)
		fs.places = newDirPlaces()
		m.start.Do(func() {}) // dropMovedEntry never ends
		fs.places.threads[r.thread] = m
		fs.places.met.Store(true)
		r.in, r.opcode = bytesOf(&fuse.InHeader{NodeId: 4}), opGetattr
		fs.awaitMovedEntry(r)
	})
}

// TestInterruptSkipsStall: the check is late after a stall, and must not give the program EINTR.
func TestInterruptSkipsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &call{interrupted: true, done: make(chan struct{})}
		c := &conn{waiting: map[uint64]*call{2: w}, interruptionOf: caller.InterruptionOf}
		c.reading.Store(1)
		c.budget = new(waitBudget)
		c.budget.limit.Store(1)
		time.Sleep(time.Minute)
		for range patience / time.Second {
			c.checkWaiting()
		}
		if w.Err() != nil {
			t.Error("a stall ends the request")
		}
		if c.checkWaiting(); w.Err() == nil {
			t.Error("the request does not end")
		}
	})
}

// checkWaitSkipsStall lets the process stand still while a request waits in vain.
func checkWaitSkipsStall(t *testing.T, limit time.Duration, await func(*request)) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan time.Time)
		go func() {
			await(&request{call: &call{conn: &conn{}, done: make(chan struct{})}})
			ended <- time.Now()
		}()
		synctest.Wait()
		wait.FeignStall(time.Minute)
		resumed := time.Now()
		if waited := (<-ended).Sub(resumed); waited < limit/2 || waited > 2*limit {
			t.Errorf("after a stall, the request waits for %v", waited)
		}
	})
}

// TestWaitForReadersSkipsStall: a reader that has stood still with the mount is still copying.
func TestWaitForReadersSkipsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var resumed time.Time
		awaitCopies([]func() bool{func() bool {
			if resumed.IsZero() {
				wait.FeignStall(time.Minute)
				resumed = time.Now()
			}
			return true
		}})
		if waited := time.Since(resumed); waited < maxReaderWait/2 || waited > maxReaderWait {
			t.Errorf("after a stall, the mount waits for %v", waited)
		}
	})
}
