package ops

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// The locks of a session end with it, but no call tells their programs. So the mount remembers
// them until the programs release them. If another mount changes such a file, they get errors, and
// do not overwrite that change. The mount's own changes never count. A lock covers only its own
// bytes, unless it is one of SQLite (lock_lost_sqlite.go).

var errLockLost = lcfs.WithRemedy(
	errors.New("the program's lock ended with the mount's session, and another program has used the file"),
	"unlock or reopen the file, and read it again")

// lostLocks has the locks that programs only believe to hold.
type lostLocks struct {
	count atomic.Int64 // of files

	mu        sync.Mutex // guards the fields below; taken under heldLocks.mu and the DB's lock
	table     lockTable
	files     map[lcfs.Ino]*unlockedFile
	databases map[holding]bool // the holdings with a lock of SQLite
}

// unlockedFile is a file with lost locks.
type unlockedFile struct {
	since   map[uint64]int64 // by owner: no other mount had its locks before this time
	latest  filedata.Version
	changed int64 // ctime of the last version in which another mount may have changed the content
	record  handover.Record
}

// findOrAddFile returns the entry of a file. mu is held.
func (lost *lostLocks) findOrAddFile(ino lcfs.Ino) *unlockedFile {
	if lost.files[ino] == nil {
		lost.files[ino] = &unlockedFile{since: map[uint64]int64{}}
		lost.count.Add(1)
	}
	return lost.files[ino]
}

// LoseLocks gives all locks up, as the masters have done at the end of the session. Call it while
// the DB still has the session's records.
func (h *heldLocks) LoseLocks() {
	h.mu.Lock()
	held := h.table.Held()
	for _, l := range held {
		h.lost.add(l, h.table.findPayer(&l, shares.Party{}), h.files.db.Now()+min(0, h.master.Trust()).Nanoseconds())
	}
	h.lost.recordFiles()
	h.table.clear()
	for _, use := range h.uses {
		use.leased = false
	}
	h.mu.Unlock()
	for _, l := range held {
		h.files.db.ReportVersion(l.Ino) // a later chmod or rename then counts as no change
	}
}

func (lost *lostLocks) add(l locks.Lock, who shares.Party, since int64) {
	lost.mu.Lock()
	defer lost.mu.Unlock()
	f := lost.findOrAddFile(l.Ino)
	if !lost.hasLockIn(l, lcfs.Range{Len: locks.End}) {
		f.since[l.ID] = since
	}
	lost.table.Put(l, who)
	lost.updateDatabases(l)
}

// hasLockIn reports whether the owner of l has a lost lock of any kind in r. mu is held.
func (lost *lostLocks) hasLockIn(l locks.Lock, r lcfs.Range) bool {
	return lost.table.Has(locks.Lock{Ino: l.Ino, Owner: l.Owner, Range: r}) ||
		lost.table.Has(locks.Lock{Ino: l.Ino, Owner: l.Owner, Range: r, Flock: true})
}

// withFile calls do with mu held, if a file has lost locks.
func (lost *lostLocks) withFile(ino lcfs.Ino, do func(*unlockedFile)) {
	if lost.count.Load() == 0 {
		return
	}
	lost.mu.Lock()
	defer lost.mu.Unlock()
	if f := lost.files[ino]; f != nil {
		do(f)
	}
}

// release forgets the lost locks in the range of l.
func (lost *lostLocks) release(l locks.Lock) {
	lost.withFile(l.Ino, func(f *unlockedFile) {
		if !lost.table.MayUnlock(l) {
			return
		}
		if lost.table.Unlock(l); !lost.hasLockIn(l, lcfs.Range{Len: locks.End}) {
			delete(f.since, l.ID)
		}
		lost.updateDatabases(l)
		if len(f.since) == 0 {
			f.record.Drop()
			delete(lost.files, l.Ino)
			lost.count.Add(-1)
		}
	})
}

// noteVersion is like filedata.Data.NoteVersion.
func (lost *lostLocks) noteVersion(ino lcfs.Ino, v filedata.Version, own bool) {
	lost.withFile(ino, func(f *unlockedFile) {
		if v.V <= f.latest.V {
			return
		}
		if !own && v.MayHaveOtherContent(f.latest) {
			f.changed = max(f.changed, v.Ctime)
		}
		f.latest = v
		lost.recordFile(ino, f)
	})
}

// noteRollback lets earlier versions count as changes, too, after the masters have gone back.
func (lost *lostLocks) noteRollback() {
	lost.mu.Lock()
	defer lost.mu.Unlock()
	for ino, f := range lost.files {
		f.latest.V = min(f.latest.V, 1)
		for owner := range f.since {
			f.since[owner] = 0
		}
		lost.recordFile(ino, f)
	}
}

// findLoss reports whether the owner of l has lost a lock of any kind in its range, and whether the
// file has changed since.
func (lost *lostLocks) findLoss(l locks.Lock) (isLost, isChanged bool) {
	lost.withFile(l.Ino, func(f *unlockedFile) {
		isLost = lost.hasLockIn(l, l.Range)
		isChanged = isLost && f.changed > f.since[l.ID]
	})
	return isLost, isChanged
}

// HasLostLocks reports whether any program believes to hold a lock that has ended.
func HasLostLocks(v *Volume) bool { return v.lost.count.Load() > 0 }

// CheckLostLock must succeed before the owner of l changes the bytes in its range. Kind IO if
// it has lost a lock on them, and another mount has changed the file since. If waits is true,
// a mount that is offline first learns whether its session has ended.
func CheckLostLock(ctx context.Context, v *Volume, l locks.Lock, waits bool) error {
	if err := v.checkLostLock(ctx, l, waits); err != nil {
		return err
	}
	return v.regainDatabase(ctx, fileAndOwnerOf(&l))
}

func (h *heldLocks) checkLostLock(ctx context.Context, l locks.Lock, waits bool) error {
	if isLost, _ := h.lost.findLoss(l); !isLost && (!waits || h.master.Trust() > 0) {
		return nil
	}
	if _, err := h.files.inodes.GetAttr(ctx, l.Ino); err != nil { // reads the newest version
		return err
	}
	if _, isChanged := h.lost.findLoss(l); isChanged {
		return &lcfs.Error{Op: "write", Kind: lcfs.IO, Ino: l.Ino, Err: errLockLost}
	}
	return nil
}
