package ops

import (
	"context"
	"errors"

	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// SQLite locks no data. Its locks stand for the whole database, its journal and its WAL, and a
// program that has lost one must write to none of them. If only the database refused, the next
// reader would play a stale journal back, and commits would go to a WAL that another mount has
// removed. The mount does not know which files belong to a database, so it stops the program.

// sqliteLockBytes has all locks of SQLite on a database: the "lock-byte page" of its file format.
var sqliteLockBytes = lcfs.Range{Off: 1 << 30, Len: 512}

// findDatabaseLock returns a lost lock of SQLite that a holding has. mu is held.
func (lost *lostLocks) findDatabaseLock(h holding) (l locks.Lock, found bool) {
	l, found = lost.table.Own(locks.Lock{Ino: h.Ino, Flock: h.Flock, Owner: locks.Owner{ID: h.owner},
		Range: sqliteLockBytes})
	return l, found && l.Off >= sqliteLockBytes.Off && l.End() <= sqliteLockBytes.End()
}

// updateDatabases is called after the lost locks of the owner of l have changed. mu is held.
func (lost *lostLocks) updateDatabases(l locks.Lock) {
	h := fileAndOwnerOf(&l)
	if _, found := lost.findDatabaseLock(h); found {
		lost.databases[h] = true
	} else {
		delete(lost.databases, h)
	}
}

func (lost *lostLocks) listDatabaseLocks(who shares.Party) (list []locks.Lock) {
	lost.mu.Lock()
	defer lost.mu.Unlock()
	for h := range lost.databases {
		if l, _ := lost.findDatabaseLock(h); lost.table.charges[h].party == who {
			list = append(list, l)
		}
	}
	return list
}

// regainDatabase takes the lost exclusive lock of a database again, before its owner writes a page.
// Otherwise a reader could play the journal back meanwhile, and leave half a transaction. Kind IO
// if the database has changed, or is locked.
func (h *heldLocks) regainDatabase(ctx context.Context, of holding) error {
	for {
		var l locks.Lock
		var found bool
		h.lost.withFile(of.Ino, func(*unlockedFile) { l, found = h.lost.findDatabaseLock(of) })
		if !found || !l.Write {
			return nil
		}
		if err := h.Lock(ctx, l, false); lcfs.KindOf(err) == lcfs.Locked {
			return &lcfs.Error{Op: "write", Kind: lcfs.IO, Ino: l.Ino, Err: errLockLost}
		} else if err != nil {
			return err
		}
	}
}

// CheckLostDatabases must succeed before a program changes a file that may belong to a database.
// Kind IO if the program has lost a lock of SQLite, and another mount has changed that database
// since. Only the locks of the party who count, because a gateway is one program for many users.
func CheckLostDatabases(ctx context.Context, v *Volume, who shares.Party, isProgram func(pid uint32) bool) error {
	for _, l := range v.lost.listDatabaseLocks(who) {
		if !isProgram(l.PID) {
			continue
		}
		// A database that is gone has nothing left to protect.
		if err := v.checkLostLock(ctx, l, false); err != nil && !errors.Is(err, lcfs.Stale) {
			return err
		}
	}
	return nil
}
