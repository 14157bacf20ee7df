package sessions

import (
	"time"

	"lcfs/pkg/lcfs"
)

// noteAfter is the silence after which a session that blocks no other gets a sleep note. A mount
// gives up a stream after half of SilentLimit, so a mount with a bad link has been heard by then.
const noteAfter = 3 * SilentLimit / 2

// sleepState is the state of a session's sleep note.
type sleepState struct {
	// when a note was last requested; zero if none was since the session's hello
	noted  time.Time
	failed bool // the log has refused that note
	logged bool // the log may have a note
	asleep bool // the log has a note, and the session has not woken since
	// the mount has said that it rests: it has no lease, and counts as silent although it is heard
	resting bool
	// the resting mount has a stream, so its machine runs and a program may call at any moment
	connected bool
}

// SleepNote lists the leases that a sleeping session keeps.
type SleepNote struct {
	Lease uint64     // the number of the volume lease; 0 if none
	Write []lcfs.Ino // the directories of its write leases
	// Resting says that the mount has asked for the note. It keeps no lease then.
	Resting bool
}

// Rest is Hello for a mount that says that it rests. The session counts as silent at once. Its
// leases end when the log has its sleep note, because an earlier note may still list them.
// needsNote says that the caller must go on as after a Sleep action, before it welcomes the mount.
func (t *Table) Rest(now time.Time, sid lcfs.SessionID) (needsNote bool) {
	s := t.sessions[sid]
	if s == nil {
		s = t.addSession(sid, now)
	}
	needsNote = !s.resting || !s.asleep
	if needsNote {
		s.sleepState = sleepState{noted: now, logged: s.logged, resting: true}
	}
	s.hello, s.connected, s.heard, s.locked = true, true, now.Add(-SilentLimit), time.Time{}
	t.setAwake(s, false)
	t.updateSession(s)
	t.noteLeaseChange(lcfs.WholeVolume) // the table may be settled now
	return needsNote
}

// RecordDisconnect records that a session has no stream any more.
func (t *Table) RecordDisconnect(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil && s.connected {
		s.connected = false
		t.updateSession(s)
	}
}

// Rests reports whether a session's last hello, or its sleep note, says that its mount rests.
func (t *Table) Rests(sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	return s != nil && s.resting
}

// BeginSleep returns the sleep note of a session, after a Sleep action. ok is false if the session
// has been heard since. Otherwise the caller must handle no request of the session's current
// stream from now on.
func (t *Table) BeginSleep(now time.Time, sid lcfs.SessionID) (had SleepNote, ok bool) {
	s := t.sessions[sid]
	if s == nil || !s.hello || s.asleep || now.Sub(s.heard) < SilentLimit {
		return had, false
	}
	s.noted, s.logged = now, true
	if s.resting {
		return SleepNote{Resting: true}, true
	}
	if t.alone == sid {
		had.Lease = t.number
		return had, true
	}
	for ino := range s.leases {
		if t.hasWriteLease(ino, sid) {
			had.Write = append(had.Write, ino)
		}
	}
	return had, true
}

// FinishSleep records whether the log took the note that was made at the given time. If it did, the
// leases end that the note does not list, unless the session has come back meanwhile.
func (t *Table) FinishSleep(made time.Time, sid lcfs.SessionID, logged bool) {
	s := t.sessions[sid]
	switch {
	case s == nil || s.noted != made:
	case !logged:
		s.failed = true // the session ends if it blocks another
		t.updateSession(s)
	default:
		s.asleep, s.failed = true, false
		t.updateSession(s)
		for ino := range s.leases {
			if s.resting || !t.hasWriteLease(ino, sid) {
				t.dropLease(ino, sid)
			}
		}
	}
}

// AddSleeper adds, at the start of a term, a session that has a sleep note in the log. The note
// replaces the session's hello; the mount is known to trust none of its leases.
func (t *Table) AddSleeper(now time.Time, sid lcfs.SessionID, had SleepNote) {
	s := t.addSession(sid, now.Add(-SilentLimit))
	s.hello, s.sleepState = true, sleepState{noted: now, logged: true, asleep: true, resting: had.Resting}
	t.updateSession(s)
	if had.Lease != 0 {
		t.grantVolumeLease(sid, had.Lease)
	}
	for _, ino := range had.Write {
		t.grantLease(ino, sid, true)
	}
}

// BeginWake ends a session's sleep; call it after Hello. slept says that the session's read leases
// have ended. logged says that the caller must remove the note from the log and call FinishWake
// before it welcomes the mount.
func (t *Table) BeginWake(sid lcfs.SessionID) (slept, logged bool) {
	s := t.sessions[sid]
	slept, logged = s.asleep, s.logged
	s.sleepState = sleepState{logged: logged}
	if logged {
		s.removals++
	}
	t.updateSession(s)
	return slept, logged
}

// FinishWake records that the log has removed a sleep note of the session. The mount may have
// rested again meanwhile, and a later note may follow the removal.
func (t *Table) FinishWake(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.removals--
		s.logged = s.logged && (s.removals > 0 || !s.noted.IsZero())
	}
}

// canSleepInstead reports whether a sleep note would end all leases that a session has to return in
// time, so that the session need not end.
func (t *Table) canSleepInstead(s *session) bool {
	for ino := range s.recalled {
		if !s.resting && s.hasRecallDeadline(ino) && t.hasWriteLease(ino, s.sid) {
			return false
		}
	}
	return !s.failed
}

// hasWriteLease reports whether a session has a write lease on a directory.
func (t *Table) hasWriteLease(ino lcfs.Ino, sid lcfs.SessionID) bool {
	for _, h := range t.dirs[ino].holders {
		if h.sid == sid {
			return h.write
		}
	}
	return false
}
