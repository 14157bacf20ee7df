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
	forgets bool // the mount drops its read leases when a welcome says so
	// when a note was last requested; zero if none was since the session's hello
	noted  time.Time
	logged bool // the log may have a note
	asleep bool // the log has a note, and the session has not said hello since
}

// SleepNote lists the leases that a sleeping session keeps.
type SleepNote struct {
	Lease   uint64  // the number of the volume lease; 0 if none
	Leases  []Lease // on directories
	Forgets bool    // the read leases have ended and are not listed
}

// BeginSleep returns the sleep note of a session, after a Sleep action. ok is false if the session
// has been heard since. Otherwise the caller must ignore the session's current stream from now on.
func (t *Table) BeginSleep(now time.Time, sid lcfs.SessionID) (had SleepNote, ok bool) {
	s := t.sessions[sid]
	if s == nil || !s.hello || s.asleep || now.Sub(s.heard) < SilentLimit {
		return had, false
	}
	s.noted, s.logged, had.Forgets = now, true, s.forgets
	if t.alone == sid {
		had.Lease = t.number
		return had, true
	}
	for ino := range s.leases {
		if write := t.hasWriteLease(ino, sid); write || !s.forgets {
			had.Leases = append(had.Leases, Lease{Dir: ino, Write: write})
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
		s.forgets = false // the session ends if it blocks another
		t.updateSession(s)
	default:
		s.asleep = true
		t.updateSession(s)
		for ino := range s.leases {
			if s.forgets && !t.hasWriteLease(ino, sid) {
				t.dropLease(ino, sid)
			}
		}
	}
}

// AddSleeper adds, at the start of a term, a session that has a sleep note in the log. The note
// replaces the session's hello; the mount is known to trust none of its leases.
func (t *Table) AddSleeper(now time.Time, sid lcfs.SessionID, had SleepNote) {
	s := t.addSession(sid, now.Add(-SilentLimit))
	s.hello, s.sleepState = true, sleepState{forgets: had.Forgets, noted: now, logged: true, asleep: true}
	t.updateSession(s)
	if had.Lease != 0 {
		t.grantVolumeLease(sid, had.Lease)
	}
	for _, l := range had.Leases {
		t.grantLease(l.Dir, sid, l.Write)
	}
}

// BeginWake ends a session's sleep; call it after Hello. slept says that the session's read leases
// have ended. logged says that the caller must remove the note from the log and call FinishWake
// before it welcomes the mount.
func (t *Table) BeginWake(sid lcfs.SessionID, forgets bool) (slept, logged bool) {
	s := t.sessions[sid]
	slept, logged = s.asleep && s.forgets, s.logged
	s.sleepState = sleepState{forgets: forgets, logged: logged}
	return slept, logged
}

// FinishWake records that the log no longer has a sleep note of the session.
func (t *Table) FinishWake(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.logged = false
	}
}

// owesOnlyReadLeases reports whether all leases that a session has to return in time are read
// leases.
func (t *Table) owesOnlyReadLeases(sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	for ino := range s.recalled {
		if s.hasRecallDeadline(ino) && t.hasWriteLease(ino, sid) {
			return false
		}
	}
	return true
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
