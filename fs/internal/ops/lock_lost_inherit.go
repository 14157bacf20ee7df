package ops

import (
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// A process of 0.5 lets a program go on without its lock until another mount changes the file. An
// upgrade must not stop that program, so this process takes the lock again if it is free.

// The words of a handover.Unlocked that matter here. Its body has an owner and the time of the loss
// for each lost lock of the file.
const (
	unlockedIno     = 0
	unlockedMtime   = 2
	unlockedChanged = 5 // the ctime of another mount's last change
)

// formerLoss is a file whose locks a process of 0.5 has lost.
type formerLoss struct {
	record    handover.Record
	isWritten bool // the mount has pending bytes, before which that process has checked the file
}

// findLossTime returns the earliest time at which another mount may have got a lock.
func (f *formerLoss) findLossTime() int64 {
	since := int64(math.MaxInt64)
	for b := f.record.Body(); len(b) >= 16; b = b[16:] {
		since = min(since, int64(binary.BigEndian.Uint64(b[8:])))
	}
	return since
}

// inherit takes over the lost locks of the previous process.
func (lost *lostLocks) inherit(shared *handover.Memory) {
	lost.table.inherit(shared, handover.LostLock)
	for _, r := range shared.Inherited(handover.Unlocked) { // oldest first
		ino := lcfs.Ino(r.Word(unlockedIno))
		if lost.former[ino] == nil {
			lost.former[ino] = &formerLoss{}
		}
		lost.former[ino].record.Replace(r)
	}
	lost.updateUse()
}

// KeepLostLocks forgets the inherited lost locks of all owners but these, by file. A process of 0.4
// leaves their records behind when a program closes its file. Call it after the volume has
// inherited its data, and before Run.
func (v *Volume) KeepLostLocks(owners map[lcfs.Ino]map[uint64]bool) {
	for _, l := range v.lost.table.Held() {
		if !owners[l.Ino][l.ID] {
			v.lost.release(l)
		}
	}
	for ino, f := range v.lost.former {
		f.isWritten = v.data.PendingBytes(ino) > 0
	}
}

// retakeFormerLosses decides about the locks that a process of 0.5 has lost. Programs wait for it.
func (h *heldLocks) retakeFormerLosses(ctx context.Context) {
	h.mu.Lock()
	all := maps.Clone(h.lost.former)
	h.mu.Unlock()
	for ino, f := range all {
		for isDecided := false; !isDecided; {
			isDecided = h.retakeLocks(ctx, ino, f)
			if ctx.Err() != nil {
				return
			}
		}
		h.mu.Lock()
		f.record.Drop()
		delete(h.lost.former, ino)
		h.lost.updateUse()
		h.mu.Unlock()
	}
}

// retakeLocks takes all lost locks of a file, or none. It returns false if a program has released
// one meanwhile, or if the session has ended.
func (h *heldLocks) retakeLocks(ctx context.Context, ino lcfs.Ino, f *formerLoss) (isDecided bool) {
	h.mu.Lock()
	wanted, ends := h.lost.listOnInode(ino), h.lost.ends.Load()
	h.mu.Unlock()
	taken := h.takeUntilRefused(ctx, wanted)
	isRegained := len(taken) == len(wanted) && h.isUnchangedSinceLoss(ctx, ino, f)

	h.mu.Lock()
	defer h.mu.Unlock()
	isReleased := func(l locks.Lock) bool {
		own, _ := h.lost.table.Own(l)
		return own != l
	}
	isDecided = h.lost.ends.Load() == ends && !slices.ContainsFunc(wanted, isReleased)
	for _, l := range taken {
		if isDecided && isRegained {
			h.lost.release(l)
		} else {
			h.giveBack(ctx, l)
		}
	}
	return isDecided
}

func (lost *lostLocks) listOnInode(ino lcfs.Ino) []locks.Lock {
	return append(lost.table.HeldOn(locks.File{Ino: ino}), lost.table.HeldOn(locks.File{Ino: ino, Flock: true})...)
}

func (h *heldLocks) takeUntilRefused(ctx context.Context, wanted []locks.Lock) (taken []locks.Lock) {
	for i, l := range wanted {
		h.mu.Lock()
		payer := h.lost.table.findPayer(&l, shares.Party{})
		h.mu.Unlock()
		if h.requestLock(context.WithValue(ctx, shares.Key{}, &payer), l, false) != nil {
			return wanted[:i]
		}
	}
	return wanted
}

// isUnchangedSinceLoss reports whether the process of 0.5 would still let programs write the file.
func (h *heldLocks) isUnchangedSinceLoss(ctx context.Context, ino lcfs.Ino, f *formerLoss) bool {
	since := f.findLossTime()
	if int64(f.record.Word(unlockedChanged)) > since {
		return false
	}
	rec, err := ReadRecord(ctx, h.files.db.View, ino)
	if err != nil {
		return lcfs.KindOf(err) == lcfs.Stale // a file that is gone has nothing left to protect
	}
	hasSameMtime := rec.Mtime == int64(f.record.Word(unlockedMtime))
	return f.isWritten || hasSameMtime || rec.Ctime <= since
}
