package fusefs

import (
	"sync/atomic"
	"time"

	"lcfs/pkg/wait"
)

const (
	// lateClose is the longest that a request waits to learn whether a program of the same mount
	// has already closed a file.
	lateClose = 50 * time.Millisecond
	inOrder   = 4096 // requests whose order is tracked
	// maxBackground is how many background requests, such as RELEASE, the kernel sends before it
	// waits for answers. No program waits for a background request.
	maxBackground = 64
)

// requestOrder tracks which requests have been handled or have begun to wait. The kernel numbers
// requests by twos as it queues them. But several goroutines read the queue, so a later request may
// overtake an earlier one.
type requestOrder struct {
	handled [inOrder]atomic.Uint64 // indexed by half the request number: the latest number in each slot
	all     atomic.Uint64          // every request before this number has been handled
}

func (o *requestOrder) markHandled(unique uint64) { o.handled[unique/2%inOrder].Store(unique) }

// isHandledBefore reports whether all requests that the kernel queued before this one have been
// handled.
func (o *requestOrder) isHandledBefore(unique uint64) bool {
	n := o.all.Load()
	if unique > 2*inOrder {
		n = max(n, unique-2*inOrder+2)
	}
	for ; n < unique && o.handled[n/2%inOrder].Load() >= n; n += 2 {
	}
	o.all.Store(n)
	return n >= unique
}

// awaitCloses waits until this mount has handled every close of the request's file that had
// returned before the program made the request, or for lateClose at most. The kernel does not wait
// for the answer to a RELEASE, and sends no RELEASE before the handle's reads and writes are
// answered.
func (r *request) awaitCloses() { r.awaitEarlier(&r.conn.order, r.conn.hasHandledCloses) }

// awaitEarlier waits until isReady returns true, which depends on the earlier requests of order.
func (r *request) awaitEarlier(order *requestOrder, isReady func(*request) bool) {
	if isReady(r) {
		return
	}
	_, watch := wait.After(lateClose)
	defer watch.Stop()
	for pause := 50 * time.Microsecond; !isReady(r); pause = min(2*pause, lateClose/4) {
		if watch.Elapsed() > lateClose {
			order.all.Store(r.unique) // an earlier request never arrives: its program was killed
			return
		}
		if wait.Sleep(r, pause) != nil {
			return
		}
	}
}

func (c *conn) hasHandledCloses(r *request) bool {
	if !c.order.isHandledBefore(r.unique) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	sent := 0
	for _, w := range c.waiting {
		if w.unique > r.unique || !isBackground(w.opcode) {
			continue
		}
		if sent++; w.node == r.node || sent == maxBackground {
			return false
		}
	}
	return true
}

// isBackground reports whether the kernel may send such a request while no program waits for it.
func isBackground(opcode uint32) bool {
	return opcode == opRead || opcode == opWrite || opcode == opRelease
}
