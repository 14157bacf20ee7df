package losses

import (
	"context"
	"sync/atomic"
)

// Fence keeps a call that is under way from changing files after its program has lost a lock. The
// nil and the zero Fence stop nothing.
type Fence struct {
	ends     *atomic.Uint64 // counts the sessions that have ended with locks
	admitted atomic.Uint64  // that count when the call was last admitted
	gate     Gate
}

// Gate admits a call.
type Gate interface {
	// Admit waits until the mount knows which of its locks hold, and fails if the call's program
	// has lost one. Otherwise it calls Fence.Arm.
	Admit() error
}

// FenceKey is the key under which a context has its *Fence.
type FenceKey struct{}

// FenceOf returns the Fence of a context, or nil.
func FenceOf(ctx context.Context) *Fence {
	f, _ := ctx.Value(FenceKey{}).(*Fence)
	return f
}

// Init prepares f for a call. Without ends, f stops nothing.
func (f *Fence) Init(ends *atomic.Uint64, gate Gate) { f.ends, f.gate = ends, gate }

// Arm lets the call make changes until ends differs from admitted.
func (f *Fence) Arm(admitted uint64) { f.admitted.Store(admitted) }

// IsClosed reports whether a session has ended with locks since the call was admitted. Ask it under
// the lock that covers the change. If it is true, release that lock, call Reopen, and ask again.
func (f *Fence) IsClosed() bool {
	return f != nil && f.ends != nil && f.ends.Load() != f.admitted.Load()
}

// Reopen admits the call again, or returns why it must fail.
func (f *Fence) Reopen() error { return f.gate.Admit() }
