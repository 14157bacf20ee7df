package client

import (
	"context"
	"sync"
	"sync/atomic"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
)

// adviceStep is the most bytes of one FADV_WILLNEED. The kernel cuts a longer range to the disk's
// read-ahead or largest request.
const adviceStep = 512 << 10

// sweep is a range of a chunk that several goroutines read, each its own part.
type sweep struct {
	end    uint32
	server atomic.Pointer[lcfs.ServerID] // that the first read of a whole replica has chosen

	mu   sync.Mutex    // held over system calls, which keeps their order
	next atomic.Uint32 // the first byte that no local disk was asked for; changed under mu
}

type sweepKey struct{}

// WithSweep returns a context for concurrent calls of Data.Read that together cover the bytes of
// one chunk between from and end. One replica serves them while it is sound, and its disk reads the
// range in ascending order, whichever call comes first.
func WithSweep(ctx context.Context, from, end uint32) context.Context {
	w := &sweep{end: end}
	w.next.Store(from)
	return context.WithValue(ctx, sweepKey{}, w)
}

// sweepOf returns the sweep of a context, or nil.
func sweepOf(ctx context.Context) *sweep {
	w, _ := ctx.Value(sweepKey{}).(*sweep)
	return w
}

// keepServer returns the sweep's server, which is best if it has none yet.
func (w *sweep) keepServer(best lcfs.ServerID) lcfs.ServerID {
	w.server.CompareAndSwap(nil, &best)
	return *w.server.Load()
}

// countBefore returns wire.Frame.Before for a request. A server that only stands in for the sweep's
// own gets none, and neither does a shard that is read for decoding. w may be nil.
func (w *sweep) countBefore(server lcfs.ServerID, off uint32) uint32 {
	if w == nil || off >= w.end {
		return 0
	}
	if kept := w.server.Load(); kept != nil && *kept != server {
		return 0
	}
	return off - min(w.next.Load(), off)
}

// prefetchUpTo starts to read the sweep from a local disk, up to end.
func (w *sweep) prefetchUpTo(f *file, end uint32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for at := w.next.Load(); at < end; at += adviceStep {
		f.advise(int64(at), int64(min(adviceStep, end-at)), platform.Prefetch)
	}
	w.next.Store(max(w.next.Load(), end))
}
