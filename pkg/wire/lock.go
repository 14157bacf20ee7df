package wire

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// NewLock returns a lock in its form on the wire, which has no session.
func NewLock(l locks.Lock) *Lock {
	return &Lock{Ino: uint64(l.Ino), Flock: l.Flock, Owner: l.ID, Pid: l.PID, Offset: l.Off, Length: l.Len,
		Write: l.Write}
}

// Of converts the message to a lock of session sid. Kind Invalid.
func (l *Lock) Of(sid lcfs.SessionID) (out locks.Lock, err error) {
	if l.GetOffset() < 0 || l.GetLength() <= 0 || l.Length > locks.End-l.Offset {
		return out, lcfs.Errorf("read lock", lcfs.Invalid, "%d bytes at %d", l.GetLength(), l.GetOffset())
	}
	return locks.Lock{Ino: lcfs.Ino(l.Ino), Flock: l.Flock, Owner: locks.Owner{SID: sid, ID: l.Owner}, PID: l.Pid,
		Range: lcfs.Range{Off: l.Offset, Len: l.Length}, Write: l.Write}, nil
}

// NewLockLease returns a lease in its form on the wire.
func NewLockLease(f locks.File, held []locks.Lock) *LockLease {
	out := &LockLease{Ino: uint64(f.Ino), Flock: f.Flock}
	for _, l := range held {
		out.Held = append(out.Held, NewLock(l))
	}
	return out
}

// File returns the file that the lease covers.
func (l *LockLease) File() locks.File {
	return locks.File{Ino: lcfs.Ino(l.GetIno()), Flock: l.GetFlock()}
}

// MaxStoppedPrograms limits KeepAlive.Stopped.
const MaxStoppedPrograms = 256
