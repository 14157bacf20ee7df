package mounts

import (
	"slices"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// pendingLock is a lock request that has no answer yet.
type pendingLock struct {
	id   uint64      // of the request's message
	test *locks.Lock // the lock to test; nil if the request acquires a lock
}

// tests is the bit that marks the request number of a test. Mounts do not number tests themselves.
const tests = 1 << 63

// setLock handles a mount's request for fcntl(2) or flock(2). Directory leases play no part: a lock
// protects only the reads and writes after it was granted, and those wait for the leases.
func (t *mountStream) setLock(id uint64, s *wire.SetLock) {
	lock, err := s.Lock.Of(t.sid)
	if err != nil {
		t.sendError(id, err)
		return
	}
	all, now := t.all, time.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	switch {
	case all.byID[t.sid] != t: // a newer stream speaks for the session
	case s.What == wire.SetLock_TEST:
		number := id | tests
		t.locking[number] = pendingLock{id, &lock}
		all.sendLockAnswers(all.locks.Ask(locks.Request{Lock: lock, Number: number, Test: true}))
	case s.What == wire.SetLock_UNLOCK && !all.locks.MayUnlock(lock): // a mount checks that itself
		t.out.pushLockAnswer(&wire.Down{Id: id, Kind: uint32(lcfs.NoLocks)})
	case s.What == wire.SetLock_UNLOCK:
		all.sendLockAnswers(all.locks.Unlock(lock))
		t.out.pushLockAnswer(&wire.Down{Id: id})
	default:
		t.locking[s.Number] = pendingLock{id: id}
		request := locks.Request{Lock: lock, Number: s.Number, Wait: s.What == wire.SetLock_WAIT}
		all.sendLockAnswers(all.locks.Ask(request))
		if other, found := all.locks.Test(lock); found {
			all.table.RecordLockWait(now, other.SID)
		}
	}
	all.recallLocks(lock.File())
}

// lockRecall is a recalled lease on a file's locks, for which requests wait.
type lockRecall struct {
	holder lcfs.SessionID
	since  time.Time // by Term.RunningClock
}

// returnLocksWithin is the time for returning a lease on locks. It exceeds the time after which a
// silent session that blocks another is ended.
const returnLocksWithin = sessions.SilentLimit * 3 / 2

// recallLocks recalls the lease on a file's locks, if requests wait for it. A holder without a
// stream ends the lease with its next hello. The caller holds all.mu.
func (all *Mounts) recallLocks(file locks.File) {
	sid, ask := all.locks.Recall(file)
	if !ask {
		return
	}
	all.recalls[file] = lockRecall{sid, all.term.RunningClock()}
	if t := all.byID[sid]; t != nil {
		t.out.pushLockAnswer(&wire.Down{Body: &wire.Down_RecallLocks{RecallLocks: wire.NewLockLease(file, nil)}})
	}
}

// dropLateLockHolders ends the stream of each mount that has not returned a lease on locks in time.
// Until that mount's next hello, its leases count as locks on the whole files, so requests that
// must not wait are refused. The caller holds all.mu.
func (all *Mounts) dropLateLockHolders() {
	for file, r := range all.recalls {
		if !all.locks.Recalled(file) {
			delete(all.recalls, file)
		} else if all.term.RunningClock().Sub(r.since) >= returnLocksWithin {
			all.dropStream(r.holder)
		}
	}
}

// dropStream ends the stream of a session. The session keeps its locks, but no longer waits for
// any. The caller holds all.mu.
func (all *Mounts) dropStream(sid lcfs.SessionID) {
	if t := all.byID[sid]; t != nil {
		t.cancel()
		delete(all.byID, sid)
	}
	all.table.RecordDisconnect(sid)
	all.sendLockAnswers(all.locks.Replace(sid, all.locks.HeldBy(sid)))
}

// leaseLocks lets the mount manage a file's locks itself, if no other mount has any.
func (t *mountStream) leaseLocks(id uint64, l *wire.LockLease) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	d := &wire.Down{Id: id}
	if t.all.byID[t.sid] != t || !t.all.locks.Lease(t.sid, l.File()) {
		d.Kind = uint32(lcfs.Locked)
	}
	t.out.pushLockAnswer(d)
}

// returnLocks takes back a lease on locks. An error ends the stream; the next hello lists all
// locks.
func (t *mountStream) returnLocks(l *wire.LockLease) error {
	held, err := parseLocks(t.sid, l.Held)
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if err != nil || t.all.byID[t.sid] != t {
		return err
	}
	answers, err := t.all.locks.Return(t.sid, l.File(), held)
	t.all.sendLockAnswers(answers)
	return err
}

// findConflictingLock returns a lock that conflicts with the given one, as a program on this mount
// should see it, or nil. The caller holds all.mu.
func (t *mountStream) findConflictingLock(lock locks.Lock) *wire.Lock {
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
	t.all.sendLockAnswers(t.all.locks.Cancel(t.sid, number))
	t.out.pushLockAnswer(&wire.Down{Id: id})
}

// parseLocks parses the locks in a hello or in a returned lease.
func parseLocks(sid lcfs.SessionID, list []*wire.Lock) ([]locks.Lock, error) {
	if len(list) > 2*locks.MaxHeld {
		return nil, lcfs.Errorf("open session", lcfs.Limit, "the mount has %d locks, and the limit is %d", len(list),
			2*locks.MaxHeld)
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

// claimedLocks are the locks in a hello.
type claimedLocks struct {
	held     []locks.Lock
	ended    lcfs.SessionID
	doubtful []locks.Lock // the locks of that earlier session
}

func parseClaimedLocks(sid lcfs.SessionID, h *wire.Hello) (c claimedLocks, err error) {
	all, err := parseLocks(sid, slices.Concat(h.Locks, h.DoubtfulLocks))
	if err != nil {
		return c, err
	}
	copy(c.ended[:], h.EndedSid)
	c.held, c.doubtful = all[:len(h.Locks)], all[len(h.Locks):]
	return c, nil
}

// replaceLocks gives the session the locks of its hello. It returns the files on which the session
// has regained the doubtful ones. The caller holds all.mu.
func (t *mountStream) replaceLocks(c claimedLocks) (files []*wire.LockLease) {
	regained := t.all.locks.Regain(c.ended, c.doubtful)
	t.all.sendLockAnswers(t.all.locks.Replace(t.sid, slices.Concat(c.held, regained)))
	isListed := map[locks.File]bool{}
	for _, l := range regained {
		if !isListed[l.File()] {
			isListed[l.File()] = true
			files = append(files, wire.NewLockLease(l.File(), nil))
		}
	}
	return files
}

// openLockTableIfSettled opens the lock table once all sessions have reported their locks. Until
// then it tells the session table when requests wait. The caller holds all.mu.
func (all *Mounts) openLockTableIfSettled() {
	switch {
	case all.locks.Closed && all.table.Settled():
		all.sendLockAnswers(all.locks.Open())
	case all.locks.Closed && all.locks.Waiting():
		all.table.RecordEarlyLockWait(time.Now())
	}
}

// sendLockAnswers sends the lock table's answers to the mounts. The caller holds all.mu.
func (all *Mounts) sendLockAnswers(list []locks.Answer) {
	for _, a := range list {
		t := all.byID[a.SID]
		if t == nil {
			continue // the mount asks again on its next stream
		}
		asked := t.locking[a.Number]
		delete(t.locking, a.Number)
		d := &wire.Down{Id: asked.id, Kind: uint32(a.Kind)}
		if asked.test != nil && a.Kind == 0 {
			if other := t.findConflictingLock(*asked.test); other != nil { // a nil message would arrive as an empty one
				d.Body = &wire.Down_Lock{Lock: other}
			}
		}
		t.out.pushLockAnswer(d)
	}
}

// releaseLocks releases the locks of a session that has ended in the log, and that must not regain
// them.
func (all *Mounts) releaseLocks(sid lcfs.SessionID) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.sendLockAnswers(all.locks.Release(sid))
}
