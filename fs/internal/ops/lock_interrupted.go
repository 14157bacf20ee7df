package ops

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// noteGrant records a lock that the masters have granted. The program of an interrupted request may
// have got its error by then, and must not keep a lock of which it does not know. If the program
// has asked again, the answer to its last request decides. mu is held.
func (h *heldLocks) noteGrant(r *lockRequest) {
	h.table.Put(r.Lock, r.party)
	r.isGranted = true
	key := fileAndOwnerOf(&r.Lock)
	others := h.asked[key]
	switch {
	case !r.hasFailed:
		for _, other := range others {
			other.isNew = false
		}
	case r.isNew && len(others) == 0:
		end := h.releasing.begin(key)
		go func() {
			defer end()
			h.mu.Lock()
			defer h.mu.Unlock()
			h.giveBack(context.Background(), r.Lock) // the end of the session ends this wait
		}()
	}
}

// settleInterrupted returns the result of a request that has stopped waiting with err.
func (h *heldLocks) settleInterrupted(r *lockRequest, err error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.isGranted {
		return nil
	}
	r.hasFailed = true
	return err
}

// removeInterrupted removes the interrupted requests of the owner of l, and reports whether there
// were any. The masters may grant such a request although the owner no longer wants the lock. mu is
// held.
func (h *heldLocks) removeInterrupted(l locks.Lock) (found bool) {
	return h.removeRequests(&l, func(r *lockRequest) bool { return r.ctx.Err() != nil })
}

// KeepLocksUntilDecided is called before a killed program gets its answer, while its change of an
// inode may still take effect. The next holder of a lock must see that change. Any lock may guard
// it, such as that of a parent process. So each Unlock of this mount waits until the masters have
// decided about the change. The call must be unable to begin a further one.
func (v *Volume) KeepLocksUntilDecided(ino lcfs.Ino) {
	if v.table.pool.Used() == 0 {
		return
	}
	end := v.undecided.begin(ino)
	go func() {
		defer end()
		_ = awaitSteps(v.running, v.sentAppends.list(ino))
		_ = v.Persist(v.running, ino) // a loss decides the change, too
	}()
}
