package fs

import (
	"context"
	"time"

	"lcfs/pkg/wait"
)

const (
	restAfter = time.Minute // without a call
	// restLimit bounds putToRest. The kernel's cache under the volume lease expires within 1.2 s.
	restLimit = 2 * time.Second
	restPoll  = 10 * time.Millisecond
)

// mayRest reports whether the mount has nothing that needs its loops or a lease. It first begins
// to close the open chunks and to return reserved room, which would otherwise end the rest.
func (v *Volume) mayRest() bool {
	if v.hasWork() {
		return false
	}
	v.data.CloseChunks()
	isReturning := v.rooms.RecallAll() || v.chunks.open.count() > 0
	if isReturning && v.session.IsConnected() {
		return false
	}
	return !v.session.HasCalls()
}

// hasWork reports whether the mount has changes, or promises to programs, that a rest would delay.
// A file that is open for writing may have stores through a mapping, which only the kernel knows.
func (v *Volume) hasWork() bool {
	hasUnsent := v.db.HasPendingChanges() || v.UnsentBytes() > 0 || v.salvager.HasLostChanges()
	isInUse := v.ops.HasLocks() || v.ops.HasWriters() || v.data.IsBusy()
	return hasUnsent || isInUse
}

// putToRest answers RestMount. It returns once the leader has confirmed the rest, or cannot.
func (v *Volume) putToRest(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, restLimit)
	defer cancel()
	for !v.loops.TryRest(v.mayRest) {
		if v.hasWork() || wait.Sleep(ctx, restPoll) != nil {
			return
		}
	}
	for v.loops.IsResting() && !v.session.IsAtRest() && v.session.Trust() > 0 {
		if wait.Sleep(ctx, restPoll) != nil {
			return
		}
	}
}
