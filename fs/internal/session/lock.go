package session

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// cancelFor is how long the master may take to say what has become of a request for a lock that was
// cancelled.
const cancelFor = 3 * time.Second

// Lock asks for a lock; with wait it waits for it. took is called in the order in which the master
// decided, before the next hello, with nil if the lock was given: also when nobody waits for the
// answer any more. Kinds Locked, Deadlock, NoLocks; Interrupted if ctx ended first, and then the
// lock was not given, unless the master was out of reach.
func (cs *calls) Lock(ctx context.Context, l locks.Lock, wait bool, took func(error)) error {
	what := wire.SetLock_TRY
	if wait {
		what = wire.SetLock_WAIT
	}
	number := cs.number.Add(1)
	ch := make(chan error, 1)
	c := &call{up: setLock(what, l, number), done: func(_ *wire.Down, err error) {
		took(err)
		ch <- err
	}}
	cs.put(c)
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
	}
	cs.mu.Lock()
	c.over = true // the next leader is not asked, which would give it before it hears of the end
	cs.mu.Unlock()
	cs.put(&call{up: &wire.Up{Body: &wire.Up_CancelLock{CancelLock: &wire.CancelLock{Number: number}}},
		done: func(*wire.Down, error) {}})
	select {
	case err := <-ch:
		return err
	case <-time.After(cancelFor):
		return lcfs.E("lock", lcfs.Interrupted, ctx.Err())
	}
}

// Unlock gives locks back. It returns when others can have them; that they will is
// sure, whatever the error.
func (cs *calls) Unlock(ctx context.Context, l locks.Lock) error {
	ch := make(chan error, 1)
	cs.put(&call{up: setLock(wire.SetLock_UNLOCK, l, 0), done: func(_ *wire.Down, err error) { ch <- err }})
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		return lcfs.E("unlock", lcfs.Interrupted, ctx.Err())
	}
}

// TestLock returns a lock that stands in the way of l, nil if there is none.
func (cs *calls) TestLock(ctx context.Context, l locks.Lock) (*locks.Lock, error) {
	d, err := cs.ask(ctx, setLock(wire.SetLock_TEST, l, 0))
	if err != nil || d.GetLock() == nil {
		return nil, err
	}
	other, err := d.GetLock().Of(lcfs.SessionID{})
	return &other, err
}

// LeaseLocks asks for the right to decide about a file's locks, and returns at once. answered
// is called once: behind the answers to earlier requests, before a recall.
func (cs *calls) LeaseLocks(file locks.File, answered func(granted bool)) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.closed || cs.barred != nil {
		go answered(false)
		return
	}
	cs.send(&call{up: &wire.Up{Body: &wire.Up_LeaseLocks{LeaseLocks: wire.NewLockLease(file, nil)}},
		done: func(_ *wire.Down, err error) { answered(err == nil) }})
}

// ReturnLocks gives that right back, with the locks that programs have on the file. It returns at
// once.
func (cs *calls) ReturnLocks(file locks.File, held []locks.Lock) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.send(&call{up: &wire.Up{Body: &wire.Up_ReturnLocks{ReturnLocks: wire.NewLockLease(file, held)}}})
}

func setLock(what wire.SetLock_What, l locks.Lock, number uint64) *wire.Up {
	return &wire.Up{Body: &wire.Up_SetLock{SetLock: &wire.SetLock{What: what, Lock: wire.NewLock(l), Number: number}}}
}
