package interrupt

import (
	"context"
	"sync/atomic"

	"lcfs/pkg/lcfs"
)

// Guard decides between the changes of one call and its interruption. It is safe for concurrent
// use. Operations may use a nil Guard, which permits every change.
type Guard struct {
	state    atomic.Uint64 // the number of changes that have begun, and closedBit
	mountEnd <-chan struct{}
}

const closedBit = 1 << 63 // no further change may begin

// GuardKey is the key under which a context has its *Guard.
type GuardKey struct{}

// GuardOf returns the Guard of a context, or nil.
func GuardOf(ctx context.Context) *Guard {
	g, _ := ctx.Value(GuardKey{}).(*Guard)
	return g
}

// Init prepares g for a call of a mount, at whose end mountEnd is closed.
func (g *Guard) Init(mountEnd <-chan struct{}) {
	g.state.Store(0)
	g.mountEnd = mountEnd
}

// BeginChange permits a change, and holds off interruptions from now on. Kind Interrupted: the
// caller must not make the change.
func (g *Guard) BeginChange() error {
	for g != nil {
		state := g.state.Load()
		if state&closedBit != 0 {
			return lcfs.E("change", lcfs.Interrupted, context.Canceled)
		}
		if g.state.CompareAndSwap(state, state+1) {
			break
		}
	}
	return nil
}

// WithdrawChange takes a BeginChange back, because that change will never take effect.
func (g *Guard) WithdrawChange() {
	if g != nil {
		g.state.Add(^uint64(0))
	}
}

// HasChange reports whether a change has begun, and was not withdrawn.
func (g *Guard) HasChange() bool { return g.state.Load()&^closedBit != 0 }

// TryInterrupt reports whether the call has no change. If so, the call can begin none any more.
func (g *Guard) TryInterrupt() bool {
	return g.state.CompareAndSwap(0, closedBit) || g.state.Load() == closedBit
}

// ForbidChanges lets no further change begin. Earlier changes go on.
func (g *Guard) ForbidChanges() { g.state.Or(closedBit) }

// MountEnd returns a channel that is closed when the call's mount has ended; nil for a nil Guard.
func (g *Guard) MountEnd() <-chan struct{} {
	if g == nil {
		return nil
	}
	return g.mountEnd
}

// Shield is for a step that has to finish even if the call is interrupted already, such as the
// release of a lock. No signal ends the returned context before the caller calls end.
func Shield(ctx context.Context) (shielded context.Context, end func()) {
	g := GuardOf(ctx)
	if g.BeginChange() == nil {
		return ctx, g.WithdrawChange
	}
	return untilMountEnd{ctx, g.mountEnd}, func() {}
}

// untilMountEnd has the values of an interrupted call's context, but ends only with the mount.
type untilMountEnd struct {
	context.Context
	mountEnd <-chan struct{}
}

func (c untilMountEnd) Done() <-chan struct{} { return c.mountEnd }

func (c untilMountEnd) Err() error {
	select {
	case <-c.mountEnd:
		return context.Canceled
	default:
		return nil
	}
}
