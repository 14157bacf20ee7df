package fusefs

import (
	"math"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	defaultBudget = 64 << 20 // bytes
	// waitCost is the memory of a waiting request beside its bytes: a goroutine, a context, and the
	// first page of the answer.
	waitCost = 16 << 10
	// stuckAfter is for how many seconds the budget may stay spent, while the mount waits for no
	// server, before the readers go on regardless.
	stuckAfter = 10
)

// waitBudget bounds the memory of the requests that wait. While it is spent, the readers read no
// request. Further requests then wait in the kernel, and their data stays in the programs' memory.
type waitBudget struct {
	limit atomic.Int64 // bytes
	used  atomic.Int64

	mu    sync.Mutex
	room  sync.Cond // signals that the readers may go on
	stuck int       // the seconds that count towards stuckAfter; guarded by mu
}

func newWaitBudget(limit int64) *waitBudget {
	b := &waitBudget{}
	b.room.L = &b.mu
	b.limit.Store(limit)
	return b
}

func (b *waitBudget) isSpent() bool { return b.used.Load() >= b.limit.Load() }

// isTight reports whether new requests should keep no more memory than they need.
func (b *waitBudget) isTight() bool { return b.used.Load() >= b.limit.Load()/4 }

// awaitRoom returns when a reader may read the next request.
func (b *waitBudget) awaitRoom() {
	if !b.isSpent() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.isSpent() && b.stuck < stuckAfter {
		b.room.Wait()
	}
}

// charge is called when a request begins to wait. A wait for a lock costs nothing, because only a
// later request can end it; it gives up the pages of earlier answers instead.
func (b *waitBudget) charge(w *call) {
	if w.eager {
		w.cost = 0
		if len(w.oldPages) > 0 {
			_ = unix.Madvise(w.oldPages, unix.MADV_DONTNEED) // fails only for locked pages
		}
	}
	b.used.Add(w.cost) // perhaps beyond the limit
}

func (b *waitBudget) refund(w *call) {
	if used, limit := b.used.Add(-w.cost), b.limit.Load(); used < limit && used+w.cost >= limit {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.stuck = 0
		b.room.Broadcast()
	}
}

// tick is called every second while the budget is spent. If the mount waits for no server, the
// waiting requests may depend on one that is still in the kernel, such as the READ of a page that
// they have to drop. So after stuckAfter such seconds, the readers go on until the next tick.
func (b *waitBudget) tick(waitsForServers bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stuck == stuckAfter {
		b.stuck = 0
	} else if !waitsForServers {
		b.stuck++
		b.room.Broadcast()
	}
}

func (b *waitBudget) liftLimit() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit.Store(math.MaxInt64)
	b.room.Broadcast()
}

// standInForReaders does the duties of the readers while the budget is spent: it notices interrupts
// and the end of the connection.
func (c *conn) standInForReaders() {
	if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(c.fd)}}, 0); n > 0 { // only errors count
		c.budget.liftLimit()
		return
	}
	c.budget.tick(c.waitsForServers != nil && c.waitsForServers())
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.waiting {
		if !w.interrupted && c.askForInterrupt(w.unique) == nil {
			w.noteSignal()
		}
	}
}

// WaitingBytes returns the memory of the requests that wait; see Config.MemoryLimit.
func (s *Server) WaitingBytes() int64 { return s.conn.budget.used.Load() }
