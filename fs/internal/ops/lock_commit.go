package ops

import (
	"context"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// commitWritesUnder makes all writes since the owner of l took its lock visible to the next holder.
// A lock may stand for any file. A file under a write lease needs no commit, as its next reader
// recalls the lease. Only the locked file can cause an error; other errors stay with their files.
func (h *heldLocks) commitWritesUnder(ctx context.Context, l locks.Lock) error {
	written := h.listUnleasedWrites(l)
	if slices.ContainsFunc(written, func(ino lcfs.Ino) bool { return ino != l.Ino }) {
		for _, ino := range written {
			h.files.settleCompression(ctx, ino)
		}
		if err := h.files.data.WriteOut(ctx, written...); lcfs.KindOf(err) == lcfs.Interrupted {
			return err
		}
	}
	if err := h.files.commitUnlessDeferred(ctx, l.Ino); !waitsForRoom(err) {
		return err
	}
	return nil
}

// listUnleasedWrites returns the files without a write lease that have been written since the owner
// of l took its lock.
func (h *heldLocks) listUnleasedWrites(l locks.Lock) []lcfs.Ino {
	h.mu.Lock()
	held, hasLock := h.table.charges[fileAndOwnerOf(&l)]
	h.mu.Unlock()
	if !hasLock || h.files.db.Alone() {
		return nil
	}
	return slices.DeleteFunc(h.files.data.ListWrittenAfter(held.writesBefore), h.files.db.Owns)
}

// commitBeforeDowngrade calls commitWritesUnder if the request l may let another owner in. A shared
// lock may replace an exclusive one, and flock(2) drops the old lock before it takes the new one.
func (h *heldLocks) commitBeforeDowngrade(ctx context.Context, l locks.Lock) error {
	h.mu.Lock()
	replacesLock := h.table.Has(l)
	h.mu.Unlock()
	mayLetIn := !l.Write || l.Flock
	if !replacesLock || !mayLetIn {
		return nil
	}
	if err := h.commitWritesUnder(ctx, l); lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	return nil // the file's programs learn of a loss from their own calls
}
