package ops

import (
	"context"

	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

const (
	leaseAt   = 8    // lock requests on a file within a second, at which the mount asks for a lease
	maxLeases = 2048 // files whose requests are counted
)

// lockUse records how programs have used the locks of a file since the last returnIdleLeases.
type lockUse struct {
	party    shares.Party // of the first request
	requests int
	leased   bool          // this mount decides about the file's locks; see package locks
	asked    chan struct{} // closed when the masters answer the request for a lease; nil: no request
	// an interrupted unlock may reach the masters after the request for the lease
	overtaken bool
}

// mayDecideLocally counts a request, and reports whether this mount may decide it locally. If not,
// the request must go to the masters, and the mount first returns any lease. While a request for a
// lease is in flight, the call waits for the answer: a lock request that reached the masters after
// it would recall the lease. mu is held, but not while waiting.
func (h *heldLocks) mayDecideLocally(ctx context.Context, l *locks.Lock, wait bool) bool {
	file := l.File()
	use := h.uses[file]
	if use == nil {
		use = &lockUse{party: shares.PartyOf(ctx)}
		if !h.leases.Take(use.party, 1) {
			return false
		}
		h.uses[file] = use
	}
	if use.requests++; use.requests == leaseAt && !use.leased {
		use.asked = make(chan struct{})
		h.master.LeaseLocks(file, func(granted bool) { h.noteLeaseAnswer(use, granted) })
	}
	if asked := use.asked; asked != nil {
		h.mu.Unlock()
		_ = awaitSteps(ctx, []<-chan struct{}{asked}) // the request then goes to the masters
		h.mu.Lock()
	}
	if !use.leased {
		return false
	}
	// An unlock on its way to the masters would remove what is locked here meanwhile. Requests wait
	// at the masters, which see deadlocks with the programs of other mounts, too.
	ours := h.unlocking[file] == 0 && !use.overtaken && h.master.Trust() > 0
	if ours && wait {
		_, conflict := h.table.Test(*l)
		ours = !conflict
	}
	if !ours {
		h.returnLease(file)
	}
	return ours
}

// decideLocally answers a request under a lease. mu is held.
func (h *heldLocks) decideLocally(l locks.Lock, who shares.Party) error {
	if kind := h.table.Ask(l, who); kind != 0 {
		return lcfs.E("lock", kind, nil)
	}
	return nil
}

func (h *heldLocks) noteLeaseAnswer(use *lockUse, granted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(use.asked)
	use.asked, use.leased = nil, granted
}

// RecallLocks gives the lease on a file's locks back, if this mount has it.
func (h *heldLocks) RecallLocks(file locks.File) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.returnLease(file)
}

// returnLease is RecallLocks with mu held.
func (h *heldLocks) returnLease(file locks.File) {
	if use := h.uses[file]; use != nil && use.leased {
		use.leased, use.requests = false, leaseAt // ask for the lease at most once a second
		h.master.ReturnLocks(file, h.table.HeldOn(file))
	}
}

// returnIdleLeases gives back the leases that no program has used since its last call, a second
// ago: a mount that falls silent with a lease keeps other mounts waiting.
func (h *heldLocks) returnIdleLeases() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for file, use := range h.uses {
		switch {
		case use.asked != nil:
		case use.leased && use.requests > 0:
			use.requests = 0
		default:
			h.returnLease(file)
			h.leases.Add(use.party, -1)
			delete(h.uses, file)
		}
	}
}
