package locks

import (
	"testing"

	"lcfs/pkg/lcfs"
)

func sessionNumber(n int) lcfs.SessionID { return lcfs.SessionID{byte(n), byte(n >> 8), 1} }

// lockOfSession returns a lock on ten bytes of inode 1.
func lockOfSession(n int, off int64, write bool) Lock {
	return Lock{Ino: 1, Owner: Owner{sessionNumber(n), 1}, Range: lcfs.Range{Off: off, Len: 10}, Write: write}
}

// countRegained lets the session next ask for the locks of the session old, as a hello does.
func countRegained(t *Table, old, next int, held ...Lock) int {
	var wanted []Lock
	for _, l := range held {
		l.SID = sessionNumber(next)
		wanted = append(wanted, l)
	}
	regained := t.Regain(sessionNumber(old), wanted)
	t.Replace(sessionNumber(next), regained)
	return len(regained)
}

func TestRegain(t *testing.T) {
	takeAndRelease := func(l Lock) func(*Table) {
		return func(table *Table) {
			table.Ask(Request{Lock: l})
			table.Unlock(l)
		}
	}
	flock := lockOfSession(2, 0, true)
	flock.Flock = true
	for name, c := range map[string]struct {
		meanwhile func(*Table)
		want      int
	}{
		"nothing":         {func(*Table) {}, 2},
		"other bytes":     {takeAndRelease(lockOfSession(2, 10, true)), 2},
		"a shared lock":   {takeAndRelease(lockOfSession(2, 0, false)), 2},
		"the other kind":  {takeAndRelease(flock), 2},
		"a conflict":      {takeAndRelease(lockOfSession(2, 0, true)), 0},
		"a test":          {func(table *Table) { table.Ask(Request{Lock: lockOfSession(2, 20, false), Test: true}) }, 0},
		"a harmless test": {func(table *Table) { table.Ask(Request{Lock: lockOfSession(2, 0, false), Test: true}) }, 2},
		"a lease":         {func(table *Table) { table.Lease(sessionNumber(2), File{Ino: 1}) }, 2},
		"a second end":    {func(table *Table) { table.End(sessionNumber(1)) }, 2},
		"a release":       {func(table *Table) { table.Release(sessionNumber(1)) }, 0},
	} {
		table, held := New(), []Lock{lockOfSession(1, 0, false), lockOfSession(1, 20, true)}
		table.Replace(sessionNumber(1), held)
		table.End(sessionNumber(1))
		c.meanwhile(table)
		for _, hello := range []string{"first", "second"} {
			if got := countRegained(table, 1, 3, held...); got != c.want {
				t.Errorf("after %s, the %s hello regains %d locks, want %d", name, hello, got, c.want)
			}
		}
		if got := countRegained(table, 1, 4, held[0]); got != 0 {
			t.Errorf("after %s, a further session regains the locks, too", name)
		}
	}
}

// TestWaiterTakesEndedLock: a request that waits has wanted the lock.
func TestWaiterTakesEndedLock(t *testing.T) {
	table, held, waiter := New(), lockOfSession(1, 0, true), lockOfSession(2, 0, true)
	table.Put(held)
	table.Ask(Request{Lock: waiter, Wait: true})
	if answers := table.End(held.SID); len(answers) != 1 || answers[0].Kind != 0 {
		t.Fatalf("the waiter gets %v", answers)
	}
	table.Unlock(waiter)
	if countRegained(table, 1, 3, held) != 0 {
		t.Error("the lock has come back")
	}
}

// TestRegainAfterMissedDowngrade: the mount asks for more than the table has.
func TestRegainAfterMissedDowngrade(t *testing.T) {
	table := New()
	table.Put(lockOfSession(1, 0, false))
	table.Put(lockOfSession(2, 0, false))
	table.End(sessionNumber(1))
	if countRegained(table, 1, 3, lockOfSession(1, 0, true)) != 0 {
		t.Error("an exclusive lock stands beside a shared one")
	}
}

func TestEndedLocksHaveLimits(t *testing.T) {
	for name, c := range map[string]struct{ sessions, locksEach int }{
		"sessions": {maxEndedSessions + 1, 1},
		"locks":    {3, maxEndedLocks/3 + 1},
	} {
		table := New()
		lockOn := func(session, file int) Lock {
			l := lockOfSession(session, 0, true)
			l.Ino = lcfs.Ino(session*c.locksEach + file)
			return l
		}
		for session := range c.sessions {
			for file := range c.locksEach {
				table.Put(lockOn(session, file))
			}
			table.End(sessionNumber(session))
		}
		for session, want := range []int{0, 1} {
			if got := countRegained(table, session, c.sessions+session, lockOn(session, 0)); got != want {
				t.Errorf("beyond the limit of %s, session %d regains %d locks", name, session, got)
			}
		}
	}
}
