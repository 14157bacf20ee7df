package sessions

import (
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

var sleeper, worker = lcfs.SessionID{'a'}, lcfs.SessionID{'b'}

// newSleeperTable returns a table in which the sleeper has a lease to read on directory 1 and one
// to write on 2, and has been silent for so long.
func newSleeperTable(silent time.Duration) (*Table, time.Time) {
	now := time.Unix(1000, 0)
	t := New(now, 7, nil)
	for _, sid := range []lcfs.SessionID{sleeper, worker} {
		t.Hello(now, sid, 0)
		t.BeginWake(sid)
		t.Claim(now, sid, nil)
	}
	for dir, write := range map[lcfs.Ino]bool{1: false, 2: true} {
		v, _ := t.BeginAccess(now, sleeper, write, []lcfs.Ino{dir})
		t.EndAccess(now, v, true)
	}
	for past := time.Second; past < silent; past += time.Second {
		t.RecordKeepAlive(now.Add(past), worker, false)
	}
	now = now.Add(silent)
	t.RecordKeepAlive(now, worker, false)
	return t, now
}

// expectActions checks what the table wants of the sleeper.
func expectActions(t *testing.T, tab *Table, now time.Time, want ...ActionKind) {
	t.Helper()
	var got []ActionKind
	for _, a := range tab.Decide(now) {
		if a.SID == sleeper {
			got = append(got, a.Kind)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("decided %v, want %v", got, want)
	}
}

func canAccess(tab *Table, now time.Time, write bool, dir lcfs.Ino) bool {
	v, _ := tab.BeginAccess(now, worker, write, []lcfs.Ino{dir})
	return v != nil
}

// TestSleeperIsNoted: what others want to change they need not wait for, and the next leader waits
// for nobody.
func TestSleeperIsNoted(t *testing.T) {
	tab, now := newSleeperTable(noteAfter)
	expectActions(t, tab, now, Sleep)
	had, ok := tab.BeginSleep(now, sleeper)
	if !ok || !slices.Equal(had.Write, []lcfs.Ino{2}) {
		t.Fatalf("to be noted: %+v, %v", had, ok)
	}
	if canAccess(tab, now, true, 1) {
		t.Error("a lease to read is over before the log says so")
	}
	expectActions(t, tab, now)
	tab.FinishSleep(now, sleeper, true)
	if !canAccess(tab, now, true, 1) {
		t.Error("a lease to read outlives the note")
	}
	next := New(now, 8, []lcfs.SessionID{sleeper, worker})
	next.AddSleeper(now, sleeper, had)
	next.Hello(now, worker, 0)
	if !next.Admit(now, worker, nil) || !canAccess(next, now, true, 1) {
		t.Error("the next leader has somebody wait")
	}
	for _, tab := range []*Table{tab, next} {
		expectActions(t, tab, now)
		if canAccess(tab, now, false, 2) {
			t.Error("a lease to write is over while its session goes on")
		}
		expectActions(t, tab, now, End)
		tab.Hello(now, sleeper, 0)
		if slept, logged := tab.BeginWake(sleeper); !slept || !logged {
			t.Errorf("it comes back: slept %v, logged %v", slept, logged)
		}
	}
}

// TestBackWhileNoted: a note that comes too late takes nothing away.
func TestBackWhileNoted(t *testing.T) {
	tab, now := newSleeperTable(noteAfter)
	expectActions(t, tab, now, Sleep)
	tab.BeginSleep(now, sleeper)
	tab.Hello(now, sleeper, 0)
	if slept, logged := tab.BeginWake(sleeper); slept || !logged {
		t.Errorf("slept %v, logged %v", slept, logged)
	}
	tab.FinishSleep(now, sleeper, true)
	if canAccess(tab, now, true, 1) {
		t.Error("a lease to read is over though nobody told its mount")
	}
	if _, ok := tab.BeginSleep(now, sleeper); ok {
		t.Error("one that is awake is to be noted")
	}
}

// TestNoGiftAsleep has a request end after its session has fallen asleep. A lease that
// comes with that would stand in the way of others for an hour: the log has a note already,
// and nobody can give it back.
func TestNoGiftAsleep(t *testing.T) {
	tab, now := newSleeperTable(noteAfter)
	v, _ := tab.BeginAccess(now, sleeper, false, []lcfs.Ino{3})
	expectActions(t, tab, now, Sleep)
	tab.BeginSleep(now, sleeper)
	tab.FinishSleep(now, sleeper, true)
	if gifts := tab.EndAccess(now, v, true); len(gifts) > 0 ||
		!canAccess(tab, now, true, 3) {
		t.Errorf("a session that sleeps gets leases: %+v", gifts)
	}
}

// TestSleeperInTheWay: if no note can be made, a session ends where it would sleep.
func TestSleeperInTheWay(t *testing.T) {
	tab, now := newSleeperTable(SilentLimit)
	expectActions(t, tab, now)
	canAccess(tab, now, true, 1)
	expectActions(t, tab, now, Sleep)
	tab.BeginSleep(now, sleeper)
	tab.FinishSleep(now, sleeper, false)
	expectActions(t, tab, now, End)
}

// TestNotAloneBesideLeases: while a session that sleeps has a lease to write, nobody gets that on
// the whole volume, though nobody else is awake.
func TestNotAloneBesideLeases(t *testing.T) {
	tab, now := newSleeperTable(noteAfter)
	granted := func() bool {
		return slices.ContainsFunc(tab.Decide(now), func(a Action) bool { return a.Kind == Grant && a.SID == worker })
	}
	for second := range 5 {
		if granted() {
			t.Fatal("granted beside the lease of another")
		}
		if second == 0 {
			tab.BeginSleep(now, sleeper)
			tab.FinishSleep(now, sleeper, true)
		}
		now = now.Add(time.Second)
		tab.RecordKeepAlive(now, worker, false)
	}
	if tab.ForgetSession(sleeper); !granted() {
		t.Error("not granted to who is alone")
	}
}

// TestSleeperKeepsWhatNobodyWaitsFor has a mount that works alone fall asleep while it returns its
// lease, and the one that came is gone: it may come back to what it has.
func TestSleeperKeepsWhatNobodyWaitsFor(t *testing.T) {
	began := time.Unix(1000, 0)
	tab := New(began, 7, nil)
	tab.Hello(began, sleeper, 0)
	grant := tab.Decide(began)
	tab.Hello(began, worker, 0)
	if canAccess(tab, began, false, 1) {
		t.Fatal("another reads what a lease to write covers")
	}
	now := began
	for ; now.Sub(began) < absentLimit; now = now.Add(SilentLimit) {
		for _, d := range tab.Decide(now) {
			if d.Kind == End {
				t.Fatalf("ended after %v: %s", now.Sub(began), d.Why)
			}
		}
	}
	if tab.Overdue(now, sleeper) || !tab.Hello(now, sleeper, grant[0].Number) {
		t.Error("it comes back and has lost its lease")
	}
}

// TestPatientRecall: upkeep recalls a write lease, but only another request can end its holder.
func TestPatientRecall(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	if v, recalls := tab.BeginPatientAccess(now, worker, true, []lcfs.Ino{2}); v != nil || len(recalls) != 1 {
		t.Fatalf("access %v, recalls %v", v, recalls)
	}
	for range 2 * recallLimit / time.Second {
		now = now.Add(time.Second)
		tab.RecordKeepAlive(now, worker, false)
		if slices.ContainsFunc(tab.Decide(now), func(a Action) bool { return a.Kind == End }) {
			t.Fatal("upkeep ends a session")
		}
	}
	if !tab.Sleeps(now, 2) || tab.Sleeps(now, 1) || tab.Overdue(now, sleeper) {
		t.Error("the leader mistakes the sleeper's leases, or would not welcome it")
	}
	if v, recalls := tab.BeginAccess(now, worker, false, []lcfs.Ino{2}); v != nil || len(recalls) != 0 {
		t.Errorf("access %v, further recalls %v", v, recalls)
	}
	expectActions(t, tab, now, End)
}
