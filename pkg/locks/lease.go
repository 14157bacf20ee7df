package locks

import (
	"math"

	"lcfs/pkg/lcfs"
)

// File names the locks of one kind on one inode. A lease covers one File.
type File struct {
	Ino   lcfs.Ino
	Flock bool
}

// File returns the file that a lock is on.
func (l *Lock) File() File { return File{l.Ino, l.Flock} }

// lease is a session's right to decide about the locks of a file itself.
type lease struct {
	sid      lcfs.SessionID
	recalled bool
}

// leaseOwner owns the lock that stands for a lease: a write lock on the whole file.
const leaseOwner = math.MaxUint64

// Lease gives a session the lease on a file, unless another session has locks there or may regain
// some, or a request waits. The table forgets which locks the session has on the file, until
// Return.
func (t *Table) Lease(sid lcfs.SessionID, id File) (granted bool) {
	f := t.findOrAddFile(id)
	defer t.dropFileIfUnused(id)
	isContested := f.lease != nil || len(f.waits) > 0 || t.ended.findFile(id) != nil
	if t.Closed || isContested || t.held[sid] >= MaxHeld {
		return false
	}
	for o := range f.held {
		if o.SID != sid {
			return false
		}
	}
	t.clearFile(id)
	t.Put(Lock{Ino: id.Ino, Flock: id.Flock, Owner: Owner{sid, leaseOwner}, Range: lcfs.Range{Len: End}, Write: true})
	t.files[id].lease = &lease{sid: sid}
	return true
}

// clearFile removes all locks of a file.
func (t *Table) clearFile(id File) {
	f := t.files[id]
	for o, m := range f.held {
		if t.held[o.SID] -= m.Len(); t.held[o.SID] == 0 {
			delete(t.held, o.SID)
		}
		t.countSessionUse(o.SID, id, -1)
	}
	clear(f.held)
	f.index = index{}
}

// Recall returns the session whose lease on a file must be recalled because requests wait. It
// returns each lease only once.
func (t *Table) Recall(id File) (sid lcfs.SessionID, ask bool) {
	f := t.files[id]
	if f == nil || f.lease == nil || f.lease.recalled || len(f.waits) == 0 {
		return sid, false
	}
	f.lease.recalled = true
	return f.lease.sid, true
}

// Recalled reports whether Recall has returned the present lease on a file.
func (t *Table) Recalled(id File) bool {
	f := t.files[id]
	return f != nil && f.lease != nil && f.lease.recalled
}

// Return ends a session's lease on a file, records held as the session's locks there, and decides
// the waiting requests. Without such a lease it does nothing. Kind Invalid: a lock is on another
// file, or the session would have too many locks.
func (t *Table) Return(sid lcfs.SessionID, id File, held []Lock) ([]Answer, error) {
	f := t.files[id]
	if f == nil || f.lease == nil || f.lease.sid != sid {
		return nil, nil
	}
	for i := range held {
		if held[i].File() != id || held[i].SID != sid || t.held[sid]+len(held) > 2*MaxHeld {
			return nil, lcfs.Errorf("return lease", lcfs.Invalid, "%d locks do not fit the lease", len(held))
		}
	}
	t.clearFile(id)
	f.lease = nil
	for _, l := range held {
		t.Put(l)
	}
	return t.retryDeferredRequests(id), nil
}

// HeldOn returns the locks on a file.
func (t *Table) HeldOn(id File) (list []Lock) {
	if f := t.files[id]; f != nil {
		for o, m := range f.held {
			list = appendLocks(list, id, o, m)
		}
	}
	return list
}

// IsLease reports whether the lock stands for a lease.
func (l *Lock) IsLease() bool { return l.ID == leaseOwner }
