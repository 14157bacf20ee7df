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
	asleep bool // the log has a note, and the session has not said hello since
}

// SleepNote lists the leases that a sleeping session keeps.
type SleepNote struct {
	Lease uint64     // the number of the volume lease; 0 if none
	Write []lcfs.Ino // the directories of its write leases
}

// BeginSleep returns the sleep note of a session, after a Sleep action. ok is false if the session
// has been heard since. Otherwise the caller must ignore the session's current stream from now on.
func (t *Table) BeginSleep(now time.Time, sid lcfs.SessionID) (had SleepNote, ok bool) {
	s := t.sessions[sid]
	if s == nil || !s.hello || s.asleep || now.Sub(s.heard) < SilentLimit {
		return had, false
	}
	s.noted, s.logged = now, true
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
// session's read leases end, unless the session has come back meanwhile.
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
			if !t.hasWriteLease(ino, sid) {
				t.dropLease(ino, sid)
			}
		}
	}
}

// AddSleeper adds, at the start of a term, a session that has a sleep note in the log. The note
// replaces the session's hello; the mount is known to trust none of its leases.
func (t *Table) AddSleeper(now time.Time, sid lcfs.SessionID, had SleepNote) {
	s := t.addSession(sid, now.Add(-SilentLimit))
	s.hello, s.sleepState = true, sleepState{noted: now, logged: true, asleep: true}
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
	return slept, logged
}

// FinishWake records that the log no longer has a sleep note of the session.
func (t *Table) FinishWake(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.logged = false
	}
}

// canSleepInstead reports whether a sleep note would end all leases that a session has to return in
// time, so that the session need not end.
func (t *Table) canSleepInstead(s *session) bool {
	for ino := range s.recalled {
		if s.hasRecallDeadline(ino) && t.hasWriteLease(ino, s.sid) {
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
