package sessions

import (
	"time"

	"lcfs/pkg/lcfs"
)

// How long things last. A mount believes its leases for 8 s from sending the last keep-alive that
// was answered.
const (
	// SilentLimit is silence after which a mount has stopped believing in its leases.
	SilentLimit = 10 * time.Second
	// to return a lease, from the recall on; five times as long for one who is busy flushing
	recallLimit = 60 * time.Second
	absentLimit = time.Hour   // silence after which a session ends though it is in nobody's way
	aloneAfter  = time.Second // without others a mount gets the lease on the whole volume
)

// ActionKind says what the leader has to do.
type ActionKind uint8

// The kinds.
const (
	Grant  ActionKind = iota + 1 // tell the session that it has leases
	Recall                       // ask it to return them
	End                          // end it in the log, then call Ended
	Sleep                        // note in the log what it has, as Note says, then call Noted
)

// Action is one decision. It has been noted: it comes once, End and Sleep again only after a while.
type Action struct {
	Kind   ActionKind
	SID    lcfs.SessionID
	Dirs   []lcfs.Ino // of Grant and Recall
	Write  bool       // of Grant
	Number uint64     // of the lease, if Dirs is lcfs.WholeVolume
	Why    string     // of End, for the log
}

type session struct {
	hello  bool      // in this term
	heard  time.Time // hello or keep-alive, at first the start of the term
	asked  time.Time // last request admitted, or sign of flushing
	busy   int       // requests admitted and not done
	locked time.Time // when somebody last wanted a lock that it has, or may have
	ending time.Time // of the last End, zero if there was none
	sleep
	place // among others

	gifts    bool // it takes leases on directories
	leases   map[lcfs.Ino]struct{}
	recalled map[lcfs.Ino]time.Time // those of them that it has yet to return, and since when
	wanted   time.Time              // when another last wanted one
	times    int                    // that this happened in quick succession
}

// add begins with a session of which nothing is known, in place of what was known.
func (t *Table) add(sid lcfs.SessionID, heard time.Time) *session {
	t.forget(sid)
	s := &session{heard: heard, leases: map[lcfs.Ino]struct{}{}, recalled: map[lcfs.Ino]time.Time{}}
	t.sessions[sid] = s
	t.enlist(sid, s)
	return s
}

// Table is what one leader knows of the sessions, from the beginning of its term to its end.
type Table struct {
	sessions map[lcfs.SessionID]*session
	sessionTotals
	Notes bool // all masters understand notes of sessions that sleep
	retry bool // see Retry
	woken bool // so is one that slept

	dirs     map[lcfs.Ino]*directory
	disputes disputes

	alone   lcfs.SessionID // has the lease on the whole volume; zero: nobody
	number  uint64         // of that lease
	granted uint64         // the last such number in this term
}

// New begins a term. known are the sessions in the log. Numbers of leases are unique because term
// is.
func New(now time.Time, term uint64, known []lcfs.SessionID) *Table {
	t := &Table{sessions: map[lcfs.SessionID]*session{}, granted: term << 32, dirs: map[lcfs.Ino]*directory{},
		disputes: disputes{of: map[lcfs.Ino]dispute{}}}
	t.found = now
	for _, sid := range known {
		t.add(sid, now)
	}
	return t
}

// Hello notes a session's new stream; the session is in the log. claim is the number of the lease
// on the whole volume that it says it has, 0 if none. kept tells whether that is true.
func (t *Table) Hello(now time.Time, sid lcfs.SessionID, claim uint64) (kept bool) {
	s := t.sessions[sid]
	if s == nil {
		s = t.add(sid, now)
	} else if !s.hello && now.Sub(t.found) < SilentLimit {
		t.found = now
	}
	kept = claim != 0 && (t.alone == sid && t.number == claim ||
		// granted by an earlier leader, and nobody has been given anything since
		!s.hello && len(t.dirs) == 0 && t.granted&0xffffffff == 0)
	s.hello, s.heard, t.retry = true, now, true
	since, recalled := s.recalled[lcfs.WholeVolume]
	t.drop(lcfs.WholeVolume, sid) // the grant did not arrive, or the return did not
	if kept {
		t.hold(sid, claim)
	}
	if kept && recalled { // that may not have arrived, and is repeated, but the time runs on
		s.recalled[lcfs.WholeVolume] = since
	}
	t.changed(s)
	return kept
}

// hold notes who has the lease on the whole volume.
func (t *Table) hold(sid lcfs.SessionID, number uint64) {
	t.alone, t.number = sid, number
	t.grant(lcfs.WholeVolume, sid, true)
}

// Heard notes a keep-alive, and reports whether to answer it. One who keeps leases from others for
// too long gets no answers any more, so that it has stopped believing in them when its session
// ends. flushing says that it is writing what has to be written before it can return them.
func (t *Table) Heard(now time.Time, sid lcfs.SessionID, flushing bool) bool {
	s := t.sessions[sid]
	if s == nil {
		return false
	}
	if flushing {
		s.asked = now
	}
	if t.Overdue(now, sid) {
		return false
	}
	if now.Sub(s.heard) >= SilentLimit { // it is admitted again
		t.woken = true
		defer t.changed(s)
	}
	s.heard = now
	return true
}

// Overdue reports whether a session has had its time to return what was recalled, or is being
// ended. It must not be welcomed then. It may have much to flush: as long as requests come, it gets
// more time.
func (t *Table) Overdue(now time.Time, sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	if s == nil {
		return false
	}
	if !s.ending.IsZero() && now.Sub(s.ending) < SilentLimit {
		return true
	}
	unwanted := latest(t.deserted, s.only) // who has to return something may take its time while nobody waits
	for _, since := range s.recalled {
		late := now.Sub(latest(since, unwanted))
		if late >= 5*recallLimit || late >= recallLimit && now.Sub(s.asked) >= SilentLimit {
			return true
		}
	}
	return false
}

// Locked notes that somebody wants a lock that the session has.
func (t *Table) Locked(now time.Time, sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.locked = now
		t.changed(s)
	}
}

// Unheard notes that somebody wants a lock while sessions have not said in this term which they
// have.
func (t *Table) Unheard(now time.Time) { t.locked = now }

// Ended notes that the session has ended in the log.
func (t *Table) Ended(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		for ino := range s.leases {
			t.drop(ino, sid)
		}
	}
	t.forget(sid)
	t.retry = true
}

func (t *Table) forget(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		t.strike(s)
		delete(t.sessions, sid)
	}
}

// Admit asks whether a request of the session may be worked on now. If so, Done has to follow. If
// not, ask again when Retry says so. dirs are those whose leases cover what it changes.
func (t *Table) Admit(now time.Time, sid lcfs.SessionID, dirs []lcfs.Ino) bool {
	s := t.sessions[sid]
	if s == nil || !s.hello || !t.Settled() && !t.covers(sid, true, dirs) {
		return false
	}
	if now.Sub(s.heard) >= SilentLimit {
		// it slept, and others may have been given leases at any moment: a keep-alive wakes it
		return false
	}
	s.busy++
	s.asked = now
	t.changed(s)
	return true
}

// Done ends what Admit began.
func (t *Table) Done(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.busy--
		t.changed(s)
	}
}

// Settled reports whether each session has said hello in this term: what they claimed and hold open
// is known.
func (t *Table) Settled() bool { return t.are[unheard] == 0 }

// Retry reports whether anything has happened since it was last asked for which Admit or Enter may
// now let in what they did not. Thousands may wait for the last to say hello: before that it is in
// vain, but for one that slept.
func (t *Table) Retry() bool {
	retry := t.woken || t.retry && t.Settled()
	if retry {
		t.retry, t.woken = false, false
	}
	return retry
}

// State is "live", "late" or "lost" (has not said hello to this leader) for people; "" if
// there is no such session.
func (t *Table) State(now time.Time, sid lcfs.SessionID) string {
	s := t.sessions[sid]
	switch {
	case s == nil:
		return ""
	case !s.hello:
		return "lost"
	case now.Sub(s.heard) >= SilentLimit:
		return "late"
	}
	return "live"
}

// Leases counts the leases on directories that a session has, and those of them that it has yet to
// return. That on the whole volume is not among them.
func (t *Table) Leases(sid lcfs.SessionID) (has, recalled int) {
	if s := t.sessions[sid]; s != nil && sid != t.alone {
		return len(s.leases), len(s.recalled)
	}
	return 0, 0
}

// Writer returns the session that has a lease to write on a directory or the whole volume, zero if
// none has.
func (t *Table) Writer(dir lcfs.Ino) lcfs.SessionID {
	if d := t.dirs[dir]; d != nil && len(d.holders) > 0 && d.holders[0].write {
		return d.holders[0].sid
	}
	return t.alone
}
