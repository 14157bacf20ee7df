package mounts

import (
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// locking is a request about a lock that has no answer yet.
type locking struct {
	id   uint64      // of its message
	test *locks.Lock // what it tests; nil if it asks for a lock
}

// tests is set in the numbers of tests, which mounts do not number.
const tests = 1 << 63

// setLock does what a mount asks for a program that uses fcntl(2) or flock(2). No lease on a
// directory matters here: a lock protects only what is read and written after it was given, and
// that waits for the lease.
func (t *mountStream) setLock(id uint64, s *wire.SetLock) {
	lock, err := s.Lock.Of(t.sid)
	if err != nil {
		t.refuse(id, err)
		return
	}
	all, now := t.all, time.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	switch {
	case all.byID[t.sid] != t: // a newer stream speaks for the session
	case s.What == wire.SetLock_TEST:
		number := id | tests
		t.locking[number] = locking{id, &lock}
		all.tellLocks(all.locks.Ask(locks.Request{Lock: lock, Number: number, Test: true}))
	case s.What == wire.SetLock_UNLOCK:
		all.tellLocks(all.locks.Unlock(lock))
		t.out.pushLock(&wire.Down{Id: id})
	default:
		t.locking[s.Number] = locking{id: id}
		all.tellLocks(all.locks.Ask(locks.Request{Lock: lock, Number: s.Number, Wait: s.What == wire.SetLock_WAIT}))
		if other, found := all.locks.Test(lock); found {
			all.table.Locked(now, other.SID)
		}
	}
	recallLocks(all, now, lock.File())
}

// lockRecall is a lease on locks that requests wait for.
type lockRecall struct {
	holder lcfs.SessionID
	since  time.Time
}

// returnLocksWithin is longer than a silent session lasts that is in another's way.
const returnLocksWithin = sessions.SilentLimit * 3 / 2

// recallLocks asks for the lease on a file's locks, if requests wait for one. A holder without a
// stream ends the lease with its next hello. all.mu is held.
func recallLocks(all *Mounts, now time.Time, file locks.File) {
	sid, ask := all.locks.Recall(file)
	if !ask {
		return
	}
	all.recalls[file] = lockRecall{sid, now}
	if t := all.byID[sid]; t != nil {
		t.out.pushLock(&wire.Down{Body: &wire.Down_RecallLocks{RecallLocks: wire.NewLockLease(file, nil)}})
	}
}

// endLateLeases ends the stream of each mount that has not returned a lease on locks in time. Until
// its next hello its leases count as locks on the whole files: a request that must not wait is
// refused then. all.mu is held.
func endLateLeases(all *Mounts, now time.Time) {
	for file, r := range all.recalls {
		if !all.locks.Recalled(file) {
			delete(all.recalls, file)
		} else if now.Sub(r.since) >= returnLocksWithin {
			dropStream(all, r.holder)
		}
	}
}

// dropStream ends the stream of a session. The session keeps its locks, and waits for none any
// more. all.mu is held.
func dropStream(all *Mounts, sid lcfs.SessionID) (held []locks.Lock) {
	if t := all.byID[sid]; t != nil {
		t.cancel()
		delete(all.byID, sid)
	}
	held = all.locks.HeldBy(sid)
	all.tellLocks(all.locks.Replace(sid, held))
	return held
}

// leaseLocks lets the mount decide about a file's locks, if no other mount has any.
func (t *mountStream) leaseLocks(id uint64, l *wire.LockLease) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	d := &wire.Down{Id: id}
	if t.all.byID[t.sid] != t || !t.all.locks.Lease(t.sid, l.File()) {
		d.Kind = uint32(lcfs.Locked)
	}
	t.out.pushLock(d)
}

// returnLocks takes a lease back. An error ends the stream: the next hello lists all locks.
func (t *mountStream) returnLocks(l *wire.LockLease) error {
	held, err := readLocks(t.sid, l.Held)
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if err != nil || t.all.byID[t.sid] != t {
		return err
	}
	answers, err := t.all.locks.Return(t.sid, l.File(), held)
	t.all.tellLocks(answers)
	return err
}

// conflicting returns what stands in the way of a lock, for a program of this mount; nil if
// nothing does. all.mu is held.
func (t *mountStream) conflicting(lock locks.Lock) *wire.Lock {
	other, found := t.all.locks.Test(lock)
	if !found {
		return nil
	}
	if other.SID != t.sid {
		other.PID = 0
	}
	return wire.NewLock(other)
}

func (t *mountStream) cancelLock(id, number uint64) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	t.all.tellLocks(t.all.locks.Cancel(t.sid, number))
	t.out.pushLock(&wire.Down{Id: id})
}

// readLocks reads the locks in a hello, or in a lease that is returned.
func readLocks(sid lcfs.SessionID, list []*wire.Lock) ([]locks.Lock, error) {
	if len(list) > 2*locks.MaxHeld {
		return nil, lcfs.Errorf("open session", lcfs.Limit, "%d locks", len(list))
	}
	held := make([]locks.Lock, len(list))
	for i, w := range list {
		var err error
		if held[i], err = w.Of(sid); err != nil {
			return nil, err
		}
	}
	return held, nil
}

// decideLocks begins to decide about locks once it is known who has them. Until then it tells the
// sessions' table that some are waited for. all.mu is held.
func (all *Mounts) decideLocks() {
	switch {
	case all.locks.Closed && all.table.Settled():
		all.tellLocks(all.locks.Open())
	case all.locks.Closed && all.locks.Waiting():
		all.table.Unheard(time.Now())
	}
}

// tellLocks tells mounts what the table says. all.mu is held.
func (all *Mounts) tellLocks(list []locks.Answer) {
	for _, a := range list {
		t := all.byID[a.SID]
		if t == nil {
			continue // it asks again on its next stream
		}
		asked := t.locking[a.Number]
		delete(t.locking, a.Number)
		d := &wire.Down{Id: asked.id, Kind: uint32(a.Kind)}
		if asked.test != nil && a.Kind == 0 {
			if other := t.conflicting(*asked.test); other != nil { // a nil message would arrive as an empty one
				d.Body = &wire.Down_Lock{Lock: other}
			}
		}
		t.out.pushLock(d)
	}
}
