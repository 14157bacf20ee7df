package session

import (
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// cancelFor is how long the master may take to report the outcome of a cancelled lock request.
const cancelFor = 3 * time.Second

// Lock asks for a lock; with wait, it blocks until the lock is free. took gets the outcome, nil if
// the lock was granted, even if the caller has stopped waiting. It is called in the order of the
// master's decisions, and before the next hello. The error kinds are Locked, Deadlock, NoLocks, and
// Interrupted if ctx ended first. After Interrupted the lock was not granted, unless the master was
// unreachable.
func (s *Session) Lock(ctx context.Context, l locks.Lock, wait bool, took func(error)) error {
	if !wait {
		return s.requestLock(ctx, l, wait, took)
	}
	span, began := waits.For(ctx, waits.Lock), time.Now()
	defer span.End()
	err := s.requestLock(ctx, l, wait, took)
	if time.Since(began) < 2*max(s.RoundTrip(), nearTrip) { // the lock was free
		span.Correct(waits.Masters)
	}
	return err
}

func (cs *calls) requestLock(ctx context.Context, l locks.Lock, wait bool, took func(error)) error {
	what := wire.SetLock_TRY
	if wait {
		what = wire.SetLock_WAIT
	}
	number := cs.number.Add(1)
	ch := make(chan error, 1)
	c := &call{up: newLockRequest(what, l, number), done: func(_ *wire.Down, err error) {
		took(err)
		ch <- err
	}}
	cs.sendOrFail(c)
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
	}
	cs.mu.Lock()
	c.over = true // do not resend: the next leader could grant the lock before it sees the cancellation
	cs.mu.Unlock()
	cs.sendOrFail(&call{up: &wire.Up{Body: &wire.Up_CancelLock{CancelLock: &wire.CancelLock{Number: number}}},
		done: func(*wire.Down, error) {}})
	select {
	case err := <-ch:
		return err
	case <-time.After(cancelFor):
		return lcfs.E("lock", lcfs.Interrupted, ctx.Err())
	}
}

// Unlock releases locks, and returns when other owners can take them. The release takes effect even
// if Unlock returns an error.
func (cs *calls) Unlock(ctx context.Context, l locks.Lock) error {
	ch := make(chan error, 1)
	cs.sendOrFail(&call{up: newLockRequest(wire.SetLock_UNLOCK, l, 0),
		done: func(_ *wire.Down, err error) { ch <- err }})
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		return lcfs.E("unlock", lcfs.Interrupted, ctx.Err())
	}
}

// TestLock returns a lock that conflicts with l, or nil if there is none.
func (cs *calls) TestLock(ctx context.Context, l locks.Lock) (*locks.Lock, error) {
	d, err := cs.roundTrip(ctx, newLockRequest(wire.SetLock_TEST, l, 0))
	if err != nil || d.GetLock() == nil {
		return nil, err
	}
	other, err := d.GetLock().Of(lcfs.SessionID{})
	return &other, err
}

// ListLocks returns the locks on a file, and the requests that wait. Kind Unsupported: the leader
// is too old.
func (cs *calls) ListLocks(ctx context.Context, ino lcfs.Ino) (*wire.FileLocks, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_ListLocks{ListLocks: &wire.ListLocks{Ino: uint64(ino)}}})
	return d.GetFileLocks(), err
}

// LeaseLocks asks for the right to decide about a file's locks, and returns at once. answered is
// called once, after the answers to earlier requests and before any recall of the lease.
func (cs *calls) LeaseLocks(file locks.File, answered func(granted bool)) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.closed || cs.barred != nil {
		go answered(false)
		return
	}
	cs.sendInBackground(&call{up: &wire.Up{Body: &wire.Up_LeaseLocks{LeaseLocks: wire.NewLockLease(file, nil)}},
		done: func(_ *wire.Down, err error) { answered(err == nil) }})
}

// ReturnLocks returns the lease on a file's locks, with the locks that programs hold on the file.
// It does not block.
func (cs *calls) ReturnLocks(file locks.File, held []locks.Lock) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.sendInBackground(&call{up: &wire.Up{Body: &wire.Up_ReturnLocks{ReturnLocks: wire.NewLockLease(file, held)}}})
}

func newLockRequest(what wire.SetLock_What, l locks.Lock, number uint64) *wire.Up {
	return &wire.Up{Body: &wire.Up_SetLock{SetLock: &wire.SetLock{What: what, Lock: wire.NewLock(l), Number: number}}}
}

// addDoubtfulLocks makes a hello ask for the locks of the previous session.
func (s *Session) addDoubtfulLocks(hello *wire.Hello) {
	if s.cfg.DoubtfulLocks == nil {
		return
	}
	for _, l := range s.cfg.DoubtfulLocks() {
		hello.DoubtfulLocks = append(hello.DoubtfulLocks, wire.NewLock(l))
	}
	if len(hello.DoubtfulLocks) > 0 {
		hello.EndedSid = slices.Clone(s.previous[:])
	}
}

// noteRegainedLocks tells the mount which of these locks the leader has granted.
func (s *Session) noteRegainedLocks(w *wire.Welcome) {
	if s.cfg.Regained == nil {
		return
	}
	var files []locks.File
	for _, l := range w.Regained {
		files = append(files, l.File())
	}
	s.cfg.Regained(files)
}
