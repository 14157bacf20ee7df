package sessions

import (
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// restSleeper handles the sleeper's resting hello, and writes its note.
func restSleeper(t *testing.T, tab *Table, now time.Time) SleepNote {
	t.Helper()
	if !tab.Rest(now, sleeper) {
		t.Fatal("the rest needs no note")
	}
	note, ok := tab.BeginSleep(now, sleeper)
	if hasLeases := note.Lease != 0 || len(note.Write) > 0; !ok || !note.Resting || hasLeases {
		t.Fatalf("the note is %+v, %v", note, ok)
	}
	tab.FinishSleep(now, sleeper, true)
	return note
}

// wakeSleeper handles the sleeper's ordinary hello, and reports whether its note must be removed.
func wakeSleeper(tab *Table, now time.Time) (logged bool) {
	tab.Hello(now, sleeper, 0)
	_, logged = tab.BeginWake(sleeper)
	tab.Claim(now, sleeper, nil)
	return logged
}

// passQuietly lets time pass while the worker is heard, and expects no action for the sleeper.
func passQuietly(t *testing.T, tab *Table, now time.Time, d time.Duration) time.Time {
	t.Helper()
	for end := now.Add(d); now.Before(end); {
		now = now.Add(2 * time.Second)
		tab.RecordKeepAlive(now, worker, false)
		expectActions(t, tab, now)
		if state := tab.State(now, sleeper); state != "resting" {
			t.Fatalf("the session is %q", state)
		}
	}
	return now
}

func TestVolumeLeaseBesideRestingSession(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	tab.Decide(now)
	restSleeper(t, tab, now)
	now = passQuietly(t, tab, now, 2*aloneAfter)
	if tab.Writer(lcfs.WholeVolume) == worker {
		t.Error("the worker has the volume lease beside a connected mount")
	}
	tab.RecordDisconnect(sleeper)
	now = passQuietly(t, tab, now, 2*aloneAfter)
	if holder := tab.Writer(lcfs.WholeVolume); holder != worker {
		t.Errorf("session %v has the volume lease, want the worker", holder)
	}
	tab.ForgetSession(worker)
	now = now.Add(2 * aloneAfter)
	tab.RecordKeepAlive(now, sleeper, false)
	expectActions(t, tab, now)
	wakeSleeper(tab, now)
	expectActions(t, tab, now, Grant)
}

func TestRestingSessionGetsNoGift(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	v, _ := tab.BeginAccess(now, sleeper, false, []lcfs.Ino{3})
	restSleeper(t, tab, now)
	tab.RecordKeepAlive(now, sleeper, false)
	if gifts := tab.EndAccess(now, v, true); len(gifts) > 0 || tab.Admit(now, sleeper, nil) {
		t.Errorf("a resting session is admitted, or gets leases: %+v", gifts)
	}
}

// TestRestingSessionEndsOnlyWithoutKeepAlives: the session counts as silent for SilentLimit at each
// keep-alive, so its hour is shorter by that much.
func TestRestingSessionEndsOnlyWithoutKeepAlives(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	restSleeper(t, tab, now)
	for range 18 {
		now = passQuietly(t, tab, now, 10*time.Minute)
		if !tab.RecordKeepAlive(now, sleeper, false) {
			t.Fatal("a keep-alive gets no answer")
		}
	}
	now = passQuietly(t, tab, now, absentLimit-SilentLimit-2*time.Second)
	expectActions(t, tab, now.Add(2*time.Second), End)
}

func TestRestCompletesRecall(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	if canAccess(tab, now, false, 2) {
		t.Fatal("the worker reads under the sleeper's write lease")
	}
	tab.Rest(now, sleeper)
	expectActions(t, tab, now)
	tab.BeginSleep(now, sleeper)
	later := passQuietly(t, tab, now, SilentLimit/2)
	if canAccess(tab, later, false, 2) {
		t.Error("the write lease ends before the log has the note")
	}
	tab.Retry()
	tab.FinishSleep(now, sleeper, true)
	if !tab.Retry() || !canAccess(tab, later, true, 1) || !canAccess(tab, later, true, 2) {
		t.Error("the worker still waits after the note")
	}
	if later = passQuietly(t, tab, later, 6*recallLimit); tab.Overdue(later, sleeper) {
		t.Error("the recall keeps its deadline")
	}
}

func TestSecondRestNeedsNoNote(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	tab.Rest(now, sleeper)
	restSleeper(t, tab, now) // the log had no note yet
	if tab.Rest(now, sleeper) {
		t.Error("the second resting hello needs a note")
	}
	if !wakeSleeper(tab, now) {
		t.Error("the wake leaves the note in the log")
	}
	tab.FinishWake(sleeper)
	restSleeper(t, tab, now)
}

func TestRestReplacesOrdinaryNote(t *testing.T) {
	tab, now := newSleeperTable(noteAfter)
	tab.BeginSleep(now, sleeper)
	tab.FinishSleep(now, sleeper, true)
	now = now.Add(time.Second)
	if !tab.Rest(now, sleeper) || canAccess(tab, now, false, 2) {
		t.Error("a write lease ends while the note in the log lists it")
	}
	restSleeper(t, tab, now)
	if !canAccess(tab, now, true, 2) {
		t.Error("a write lease outlives the resting note")
	}
}

func TestNewLeaderDoesNotWaitForRestingSession(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	next := New(now, 8, []lcfs.SessionID{sleeper, worker})
	next.AddSleeper(now, sleeper, restSleeper(t, tab, now))
	next.Hello(now, worker, 0)
	if !next.Admit(now, worker, nil) || !canAccess(next, now, true, 2) {
		t.Error("the worker waits for the resting session")
	}
	now = passQuietly(t, next, now, time.Minute)
	if next.Rest(now, sleeper) {
		t.Error("the resting hello to the new leader needs a note")
	}
}

// TestWakeGivesNoGrace: a rest is no outage, so its end says nothing about a session that fell
// silent at the same time.
func TestWakeGivesNoGrace(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	v, _ := tab.BeginAccess(now, worker, true, []lcfs.Ino{3})
	tab.EndAccess(now, v, true)
	now = now.Add(SilentLimit) // the rest backdates the sleeper's silence to that of the worker
	restSleeper(t, tab, now)
	now = now.Add(time.Minute)
	wakeSleeper(tab, now)
	tab.BeginAccess(now, sleeper, false, []lcfs.Ino{3})
	endsWorker := func(a Action) bool { return a.Kind == End && a.SID == worker }
	if tab.HasGrace(now, worker) || !slices.ContainsFunc(tab.Decide(now), endsWorker) {
		t.Error("the woken mount waits for the write lease of a silent session")
	}
}

// TestRestDuringRemovalOfNote: the stream of a wake breaks, and the mount rests again before the
// log has removed its first note. The next wake must remove the second note.
func TestRestDuringRemovalOfNote(t *testing.T) {
	tab, now := newSleeperTable(time.Second)
	restSleeper(t, tab, now)
	now = now.Add(time.Second)
	wakeSleeper(tab, now)
	tab.Rest(now, sleeper)
	tab.BeginSleep(now, sleeper)
	tab.FinishWake(sleeper)
	tab.FinishSleep(now, sleeper, true)
	if !wakeSleeper(tab, now) {
		t.Error("the wake leaves the resting note in the log")
	}
}
