package sessions

import (
	"time"

	"lcfs/pkg/lcfs"
)

// noteAfter is silence after which a note is made of a session that is in nobody's
// way. A mount gives up a stream after half of SilentLimit, so that one whose link is
// bad has been heard by then.
const noteAfter = 3 * SilentLimit / 2

// sleep is what the log knows of a session that is silent.
type sleep struct {
	forgets bool // its mount heeds that leases to read are over
	// when a note was last asked for since the session was heard, zero if it was not
	noted  time.Time
	logged bool // there may be a note in the log
	asleep bool // there is one, and the session has not said hello since
}

// Had is what a session that sleeps still has.
type SleepNote struct {
	Lease   uint64  // on the volume, 0 = none
	Leases  []Lease // on directories
	Forgets bool    // the others, to read, are over
}

// Note returns what to note of a session, for which Sleep has asked. ok = false: it has been heard
// since. Nothing that it says on its present stream may count from now on.
func (t *Table) Note(now time.Time, sid lcfs.SessionID) (had SleepNote, ok bool) {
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
		if write := t.writes(ino, sid); write || !s.forgets {
			had.Leases = append(had.Leases, Lease{Dir: ino, Write: write})
		}
	}
	return had, true
}

// Noted says what has become of the note of a session that was made at a time. If the log has it
// the leases to read are over, unless the session has come back meanwhile.
func (t *Table) Noted(made time.Time, sid lcfs.SessionID, logged bool) {
	s := t.sessions[sid]
	switch {
	case s == nil || s.noted != made:
	case !logged:
		s.forgets = false // it ends if it is in somebody's way
		t.changed(s)
	default:
		s.asleep = true
		t.changed(s)
		for ino := range s.leases {
			if s.forgets && !t.writes(ino, sid) {
				t.drop(ino, sid)
			}
		}
	}
}

// Asleep begins a term for a session of which the log has a note: it is known what it has, and
// that it believes nothing.
func (t *Table) Asleep(now time.Time, sid lcfs.SessionID, had SleepNote) {
	s := t.add(sid, now.Add(-SilentLimit))
	s.hello, s.sleep = true, sleep{forgets: had.Forgets, noted: now, logged: true, asleep: true}
	t.changed(s)
	if had.Lease != 0 {
		t.hold(sid, had.Lease)
	}
	for _, l := range had.Leases {
		t.grant(l.Dir, sid, l.Write)
	}
}

// Wake is called after Hello. slept: the session's leases to read are over. logged: the log has to
// hear that it is back, and then Woken be called, before its mount is welcomed.
func (t *Table) Wake(sid lcfs.SessionID, forgets bool) (slept, logged bool) {
	s := t.sessions[sid]
	slept, logged = s.asleep && s.forgets, s.logged
	s.sleep = sleep{forgets: forgets, logged: logged}
	return slept, logged
}

// Woken notes that the log has no note of a session any more.
func (t *Table) Woken(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.logged = false
	}
}

// reads reports whether what a session has yet to return are leases to read alone.
func (t *Table) reads(sid lcfs.SessionID) bool {
	for ino := range t.sessions[sid].recalled {
		if t.writes(ino, sid) {
			return false
		}
	}
	return true
}

// writes reports whether a session has a lease to write on a directory.
func (t *Table) writes(ino lcfs.Ino, sid lcfs.SessionID) bool {
	for _, h := range t.dirs[ino].holders {
		if h.sid == sid {
			return h.write
		}
	}
	return false
}
