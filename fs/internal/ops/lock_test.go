package ops_test

import (
	"cmp"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/test/harness"
)

// noLeases are masters that give no leases on locks.
type noLeases struct{}

func (noLeases) LeaseLocks(_ locks.File, answered func(bool)) { go answered(false) }
func (noLeases) ReturnLocks(locks.File, []locks.Lock)         {}
func (noLeases) Trust() time.Duration                         { return time.Second }

// lateLocker has given out a lock. The first to ask for another is refused; only then
// does it take the lock back.
type lateLocker struct {
	noLeases
	returning, refused chan struct{}
	free               bool
}

func (l *lateLocker) Lock(_ context.Context, _ locks.Lock, _ bool, took func(error)) error {
	var err error
	if !l.free {
		err = lcfs.E("lock", lcfs.Locked, nil)
		close(l.refused)
	}
	took(err)
	return err
}

func (l *lateLocker) Unlock(context.Context, locks.Lock) error {
	close(l.returning)
	<-l.refused
	l.free = true
	return nil
}

func (l *lateLocker) TestLock(context.Context, locks.Lock) (*locks.Lock, error) { return nil, nil }

// TestLockOfClosedFile holds that a lock which went with its file is in nobody's way, however
// late the masters hear of it.
func TestLockOfClosedFile(t *testing.T) { harness.RunInVirtualTime(t, testLockOfClosedFile) }

func testLockOfClosedFile(t *testing.T) {
	w, late := newWorld(t), &lateLocker{returning: make(chan struct{}), refused: make(chan struct{}), free: true}
	w.locker = late
	m := w.mount(t, false)
	lock := func(owner uint64) locks.Lock {
		return locks.Lock{Ino: root, Flock: true, Write: true, Owner: locks.Owner{ID: owner},
			Range: lcfs.Range{Len: locks.End}}
	}
	must(t, m.Lock(bg, lock(1), false))
	late.free = false
	closed := make(chan error)
	go func() { closed <- m.DropLocks(bg, lock(1).Ino, 1) }()
	<-late.returning
	if err := m.Lock(bg, lock(2), false); err != nil {
		t.Errorf("the lock of a closed file is in the way: %v", err)
	}
	must(t, <-closed)
}

// absentLocker has masters that are away while a program wants a lock, and give it later.
type absentLocker struct {
	lateLocker
	give     func(error)
	unlocked int
}

func (l *absentLocker) Lock(ctx context.Context, _ locks.Lock, _ bool, took func(error)) error {
	l.give = took
	<-ctx.Done()
	return lcfs.E("lock", lcfs.Interrupted, ctx.Err())
}

func (l *absentLocker) Unlock(ctx context.Context, _ locks.Lock) error {
	l.unlocked++
	<-ctx.Done() // they are still away
	return lcfs.E("unlock", lcfs.Interrupted, ctx.Err())
}

// TestKilledWhileItWantsALock holds that a lock is given back which the masters give to a program
// that was killed before they answered.
func TestKilledWhileItWantsALock(t *testing.T) {
	harness.RunInVirtualTime(t, testKilledWhileItWantsALock)
}

func testKilledWhileItWantsALock(t *testing.T) {
	w, away := newWorld(t), &absentLocker{}
	w.locker = away
	m := w.mount(t, false)
	l := locks.Lock{Ino: root, Write: true, Owner: locks.Owner{ID: 1}, Range: lcfs.Range{Len: 1}}
	killed, kill := context.WithCancel(bg)
	kill()
	wantKind(t, "lock", m.Lock(killed, l, false), lcfs.Interrupted)
	must(t, m.DropLocks(bg, l.Ino, 1))
	away.give(nil)
	if left := m.Locks(); away.unlocked != 1 || len(left) > 0 {
		t.Errorf("given back %d times, left %v", away.unlocked, left)
	}
}

// TestLateGrantGoesBack has the masters grant a lock after its program has got EINTR. The program
// keeps the lock only if it has asked again, and waits.
func TestLateGrantGoesBack(t *testing.T) { harness.RunInVirtualTime(t, testLateGrantGoesBack) }

func testLateGrantGoesBack(t *testing.T) {
	w, slow := newWorld(t), &slowLocker{}
	w.locker = slow
	m := w.mount(t, false)
	l := locks.Lock{Ino: root, Write: true, Owner: locks.Owner{ID: 1}, Range: lcfs.Range{Len: 1}}
	interrupted, interrupt := context.WithCancel(bg)
	interrupt()
	for range 2 {
		wantKind(t, "lock", m.Lock(interrupted, l, true), lcfs.Interrupted)
	}
	if slow.grantAll(); slow.unlocked != 1 || len(m.Locks()) > 0 {
		t.Errorf("given back %d times, left %v", slow.unlocked, m.Locks())
	}

	wantKind(t, "lock", m.Lock(interrupted, l, true), lcfs.Interrupted)
	again := make(chan error)
	go func() { again <- m.Lock(bg, l, true) }()
	slow.grantAll()
	if must(t, <-again); slow.unlocked != 1 || len(m.Locks()) != 1 {
		t.Errorf("given back %d times, left %v", slow.unlocked, m.Locks())
	}
}

// slowLocker has masters that answer requests for locks only in grantAll.
type slowLocker struct {
	lateLocker
	answers   []func()
	unlocked  int
	mayUnlock chan struct{} // if not nil, Unlock waits for it
}

func (l *slowLocker) Lock(ctx context.Context, _ locks.Lock, _ bool, took func(error)) error {
	granted := make(chan struct{})
	l.answers = append(l.answers, func() {
		took(nil)
		close(granted)
	})
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
		return lcfs.E("lock", lcfs.Interrupted, ctx.Err())
	}
}

func (l *slowLocker) Unlock(context.Context, locks.Lock) error {
	if l.mayUnlock != nil {
		<-l.mayUnlock
	}
	l.unlocked++
	return nil
}

func (l *slowLocker) grantAll() {
	synctest.Wait()
	for _, answer := range l.answers {
		answer()
	}
	l.answers = nil
	synctest.Wait()
}

// TestLockAwaitsReleaseOfItsOwner: the kernel gives a new program the owner id of a killed one,
// whose lock the mount has yet to release.
func TestLockAwaitsReleaseOfItsOwner(t *testing.T) {
	harness.RunInVirtualTime(t, testLockAwaitsReleaseOfItsOwner)
}

func testLockAwaitsReleaseOfItsOwner(t *testing.T) {
	w, slow := newWorld(t), &slowLocker{mayUnlock: make(chan struct{})}
	w.locker = slow
	m := w.mount(t, false)
	l := locks.Lock{Ino: root, Write: true, Owner: locks.Owner{ID: 1}, Range: lcfs.Range{Len: 1}}
	results := make(chan error, 2)
	go func() { results <- m.Lock(bg, l, false) }()
	slow.grantAll()
	must(t, <-results)
	go func() { results <- m.DropLocks(bg, root, 1) }()
	synctest.Wait()
	go func() { results <- m.Lock(bg, l, false) }()
	if synctest.Wait(); len(slow.answers) > 0 {
		t.Error("the request may overtake the release")
	}
	close(slow.mayUnlock)
	slow.grantAll()
	must(t, <-results)
	if must(t, <-results); len(m.Locks()) != 1 {
		t.Error("the new program has lost its lock")
	}
}

// countingLocker decides as the masters do, and counts what it is asked.
type countingLocker struct {
	noLeases
	table *locks.Table
	asked int
}

func (c *countingLocker) Lock(_ context.Context, l locks.Lock, wait bool, took func(error)) error {
	c.asked++
	var err error
	if a := c.table.Ask(locks.Request{Lock: l, Wait: wait}); a[len(a)-1].Kind != 0 {
		err = lcfs.E("lock", a[len(a)-1].Kind, nil)
	}
	took(err)
	return err
}

func (c *countingLocker) Unlock(_ context.Context, l locks.Lock) error {
	c.asked++
	c.table.Unlock(l)
	return nil
}

func (c *countingLocker) TestLock(_ context.Context, l locks.Lock) (*locks.Lock, error) {
	if other, found := c.table.Test(l); found {
		return &other, nil
	}
	return nil, nil
}

// TestRefusedHere has a mount refuse a lock that one of its programs holds, without the masters.
func TestRefusedHere(t *testing.T) { harness.RunInVirtualTime(t, testRefusedHere) }

func testRefusedHere(t *testing.T) {
	w, masters := newWorld(t), &countingLocker{table: locks.New()}
	w.locker = masters
	m := w.mount(t, false)
	lock := func(owner uint64, flock, write bool) locks.Lock {
		return locks.Lock{Ino: root, Flock: flock, Write: write, Owner: locks.Owner{ID: owner},
			Range: lcfs.Range{Len: locks.End}}
	}
	for _, flock := range []bool{false, true} {
		must(t, m.Lock(bg, lock(1, flock, true), false))
		before := masters.asked
		for range 10 {
			wantKind(t, "lock", m.Lock(bg, lock(2, flock, true), false), lcfs.Locked)
		}
		if masters.asked != before {
			t.Errorf("flock %v: the masters were asked %d times", flock, masters.asked-before)
		}
		must(t, m.DropLocks(bg, root, 1))
		must(t, m.Lock(bg, lock(2, flock, true), false))
		must(t, m.DropLocks(bg, root, 2))
	}
	// a lock of flock(2) is lost by asking for one of the other kind in vain
	must(t, m.Lock(bg, lock(1, true, false), false))
	must(t, m.Lock(bg, lock(2, true, false), false))
	wantKind(t, "lock", m.Lock(bg, lock(1, true, true), false), lcfs.Locked)
	must(t, m.Lock(bg, lock(2, true, true), false))
}

// leasingLocker gives leases as the masters do. Its unlocks can be left on their way.
type leasingLocker struct {
	mu sync.Mutex
	countingLocker
	leased bool
	silent bool // the mount has no trust
}

func (l *leasingLocker) LeaseLocks(_ locks.File, answered func(bool)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leased = true
	go answered(true)
}

func (l *leasingLocker) ReturnLocks(_ locks.File, held []locks.Lock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leased = false
	l.table.Replace(lcfs.SessionID{}, held)
}

func (l *leasingLocker) Lock(ctx context.Context, k locks.Lock, _ bool, took func(error)) (err error) {
	l.mu.Lock()
	err = l.countingLocker.Lock(ctx, k, false, func(error) {})
	l.mu.Unlock()
	took(err)
	return err
}

func (l *leasingLocker) Unlock(ctx context.Context, k locks.Lock) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(ctx.Err(), l.countingLocker.Unlock(ctx, k))
}

func (l *leasingLocker) Trust() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.silent {
		return 0
	}
	return time.Second
}

func (l *leasingLocker) readCounts() (leased bool, asked, held int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leased, l.asked, len(l.table.Held())
}

// TestLockLeaseGoesBack has a mount take a lock under a lease. However the lease ends, the masters
// hear of that lock.
func TestLockLeaseGoesBack(t *testing.T) {
	lock := func(owner uint64, off int64) locks.Lock {
		return locks.Lock{Ino: root, Write: true, Owner: locks.Owner{ID: owner}, Range: lcfs.Range{Off: off, Len: 1}}
	}
	interrupted, cancel := context.WithCancel(bg)
	cancel()
	for name, end := range map[string]func(*mount, *leasingLocker){
		"recall":   func(m *mount, _ *leasingLocker) { m.RecallLocks(locks.File{Ino: root}) },
		"hello":    func(m *mount, _ *leasingLocker) { m.Locks() },
		"conflict": func(m *mount, _ *leasingLocker) { _ = m.Lock(bg, lock(2, 0), true) },
		"no trust": func(m *mount, l *leasingLocker) {
			l.mu.Lock()
			l.silent = true
			l.mu.Unlock()
			_, _ = m.TestLock(bg, lock(1, 0))
		},
		"idle": func(*mount, *leasingLocker) { time.Sleep(3 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, masters := newWorld(t), &leasingLocker{countingLocker: countingLocker{table: locks.New()}}
				w.locker = masters
				m := w.mount(t, false)
				for range 50 {
					must(t, m.Lock(bg, lock(1, 0), false))
					must(t, m.Unlock(bg, lock(1, 0)))
				}
				must(t, m.Lock(bg, lock(1, 0), true))
				if other, err := m.TestLock(bg, lock(2, 0)); other == nil || err != nil {
					t.Errorf("the lock is not in the way: %v", err)
				}
				if leased, asked, _ := masters.readCounts(); !leased || asked > 10 {
					t.Fatalf("leased: %v; the masters were asked %d times", leased, asked)
				}
				masters.mu.Lock()
				masters.table.Replace(lcfs.SessionID{}, nil) // a lease has them forget
				masters.mu.Unlock()
				end(m, masters)
				if leased, _, held := masters.readCounts(); leased || held != 1 {
					t.Errorf("still leased: %v; the masters know of %d locks", leased, held)
				}
			})
		})
	}
	t.Run("unlock on its way", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w, masters := newWorld(t), &leasingLocker{countingLocker: countingLocker{table: locks.New()}}
			w.locker = masters
			m := w.mount(t, false)
			_ = m.Unlock(interrupted, lock(1, 5))
			for range 50 {
				must(t, m.Lock(bg, lock(1, 5), false))
			}
			if _, asked, _ := masters.readCounts(); asked != 51 {
				t.Errorf("the masters got %d of 51 requests: the unlock could remove a lock that they do not know", asked)
			}
		})
	})
}
