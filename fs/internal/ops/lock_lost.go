package ops

import (
	"context"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wait"
)

// verdictPause lies between two checks whether the mount knows which of its locks hold.
const verdictPause = 10 * time.Millisecond

// lostLocks has the locks that programs only believe to hold; see "Lost locks" in doc.go.
// heldLocks.mu guards the fields that are not atomic.
type lostLocks struct {
	table    lockTable
	doubtful map[holding]bool // the next welcome says whether these come back

	isInUse atomic.Bool   // the table has locks, or a verdict is missing
	ends    atomic.Uint64 // sessions that have ended with locks
}

func newLostLocks() *lostLocks {
	return &lostLocks{table: newLockTable(), doubtful: map[holding]bool{}}
}

// inherit takes over the lost locks of the previous process.
func (lost *lostLocks) inherit(shared *handover.Memory) {
	lost.table.inherit(shared, handover.LostLock)
	lost.updateUse()
}

func (lost *lostLocks) awaitsVerdict() bool { return len(lost.doubtful) > 0 }

func (lost *lostLocks) updateUse() {
	lost.isInUse.Store(len(lost.table.charges) > 0 || lost.awaitsVerdict())
}

// release forgets the lost locks in the range of l. It reports whether the leader may be giving
// them back right now, and so must hear of the release.
func (lost *lostLocks) release(l locks.Lock) (wasDoubtful bool) {
	if !lost.table.Has(l) {
		return false
	}
	if lost.table.MayUnlock(l) {
		lost.table.Unlock(l)
		lost.updateUse()
	}
	return lost.doubtful[fileAndOwnerOf(&l)]
}

// LoseLocks gives all locks up, as the masters have done at the end of the session. Their programs
// get errors until they release them.
func (h *heldLocks) LoseLocks() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.moveToLost()
}

// moveToLost does the work of LoseLocks. mu is held.
func (h *heldLocks) moveToLost() {
	held := h.table.Held()
	for _, l := range held {
		h.lost.table.Put(l, h.table.findPayer(&l, shares.Party{}))
	}
	h.lost.updateUse()
	if len(held) > 0 {
		h.lost.ends.Add(1) // a call that reads the new count finds the lost locks
	}
	h.table.clear()
	for _, use := range h.uses {
		use.leased = false
	}
}

// DoubtLocks is like LoseLocks, but programs wait until RegainLocks tells which locks come back.
func (v *Volume) DoubtLocks() {
	h := v.heldLocks
	h.mu.Lock()
	defer h.mu.Unlock()
	for key := range h.table.charges {
		if _, isLost := h.lost.table.charges[key]; !isLost {
			h.lost.doubtful[key] = true
		}
	}
	h.moveToLost()
}

// ListDoubtfulLocks returns the locks for which the next hello asks.
func (v *Volume) ListDoubtfulLocks() (list []locks.Lock) {
	h := v.heldLocks
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.lost.table.Held() {
		if h.lost.doubtful[fileAndOwnerOf(&l)] {
			list = append(list, l)
		}
	}
	return list
}

// RegainLocks takes the doubtful locks on these files back. The other ones stay lost.
func (v *Volume) RegainLocks(files []locks.File) {
	h := v.heldLocks
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, file := range files {
		for _, l := range h.lost.table.HeldOn(file) {
			if h.lost.doubtful[fileAndOwnerOf(&l)] {
				h.table.Put(l, h.lost.table.findPayer(&l, shares.Party{}))
				h.lost.table.Unlock(l)
			}
		}
	}
	clear(h.lost.doubtful)
	h.lost.updateUse()
}

// InitFence prepares the fence of a call. gate must use AwaitLockVerdict.
func (v *Volume) InitFence(f *losses.Fence, gate losses.Gate) { f.Init(&v.lost.ends, gate) }

// AwaitLockVerdict waits until the mount knows which of its locks hold. An offline mount with locks
// does not. ends is for losses.Fence.Arm, if the caller then finds that its program has lost none.
func (v *Volume) AwaitLockVerdict(ctx context.Context) (ends uint64, err error) {
	for {
		ends = v.lost.ends.Load()
		if v.knowsItsLocks() {
			return ends, nil
		}
		if err := v.master.Refusal(); err != nil {
			return 0, err
		}
		if v.running.Err() != nil {
			return 0, lcfs.Errorf("check locks", lcfs.Fenced, "the volume is closed")
		}
		if err := wait.Sleep(ctx, verdictPause); err != nil {
			return 0, lcfs.E("wait for master", lcfs.Interrupted, err)
		}
	}
}

// HasEndedSince reports whether a result of AwaitLockVerdict is outdated.
func (v *Volume) HasEndedSince(ends uint64) bool { return v.lost.ends.Load() != ends }

func (h *heldLocks) knowsItsLocks() bool {
	if h.table.pool.Used() > 0 && h.master.Trust() <= 0 {
		return false
	}
	if !h.lost.isInUse.Load() {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.lost.awaitsVerdict()
}

// HasLocks reports whether any program holds a lock, or believes so.
func (v *Volume) HasLocks() bool { return v.table.pool.Used() > 0 || v.HasLostLocks() }

// HasLostLocks reports whether any program believes to hold a lock that has ended.
func (v *Volume) HasLostLocks() bool { return v.lost.isInUse.Load() }

// IsUnderLostLock is like HasLostLocks, for one file.
func (v *Volume) IsUnderLostLock(ino lcfs.Ino) bool {
	h := v.heldLocks
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lost.table.Any(ino)
}

// MayHaveLostLock is like HasLostLocks, for the programs of one party. An unknown user may be any
// user of the project.
func (v *Volume) MayHaveLostLock(who shares.Party) bool {
	pool := v.lost.table.pool
	if who.User == 0 {
		return pool.HeldInProject(who.Project) > 0
	}
	return pool.Held(who) > 0 || pool.Held(shares.Party{Project: who.Project}) > 0
}

// ListLostLocks returns the locks that have ended, and about which the leader has decided.
func (v *Volume) ListLostLocks() []locks.Lock {
	h := v.heldLocks
	h.mu.Lock()
	defer h.mu.Unlock()
	var list []locks.Lock
	for _, l := range h.lost.table.Held() {
		if !h.lost.doubtful[fileAndOwnerOf(&l)] {
			list = append(list, l)
		}
	}
	return list
}
