package sessions

import (
	"time"

	"lcfs/pkg/lcfs"
)

// Timeouts. A mount trusts its leases for 8 s from sending the last keep-alive that was answered.
const (
	// SilentLimit is the silence after which a mount has stopped trusting its leases.
	SilentLimit = 10 * time.Second
	// time to return a recalled lease; five times as long for a mount that is busy flushing
	recallLimit = 60 * time.Second
	absentLimit = time.Hour   // silence after which a session ends even if it blocks no other
	aloneAfter  = time.Second // a mount that is alone for this long gets the volume lease
)

// ActionKind says what the leader has to do.
type ActionKind uint8

// The kinds of actions.
const (
	Grant     ActionKind = iota + 1 // tell the session that it has leases
	Recall                          // ask the session to return leases
	End                             // end the session in the log, then call ForgetSession
	Sleep                           // write the result of BeginSleep to the log, then call FinishSleep
	BeginTurn                       // answer the request of the turn, and call EndTurn after Length
	TurnOver                        // forget the turn
)

// Action is one decision of the table. The table issues each action once; it repeats only End and
// Sleep, after a while.
type Action struct {
	Kind   ActionKind
	SID    lcfs.SessionID
	Dirs   []lcfs.Ino    // of Grant and Recall
	Write  bool          // of Grant
	Number uint64        // of the lease, if Dirs is lcfs.WholeVolume
	Why    string        // of End, for the log
	Turn   *Turn         // of BeginTurn and TurnOver
	Length time.Duration // of a turn, or of the hold that a Recall allows

	Disputed bool       // of Grant: other sessions will probably want the leases soon
	Open     []lcfs.Ino // of Grant: the inodes under its write leases that other sessions have open
}

type session struct {
	hello  bool      // has said hello in this term
	heard  time.Time // last hello or keep-alive; at first the start of the term
	asked  time.Time // last admitted request, or last sign of flushing
	busy   int       // requests admitted and not done
	locked time.Time // when a lock was last wanted that the session has, or may have
	ending time.Time // time of the last End action; zero if there was none
	sleepState
	removals int // of its sleep note, on their way into the log
	totalsEntry

	turns []*Turn // in order of arrival
	hold  hold

	leases   map[lcfs.Ino]struct{}
	recalled map[lcfs.Ino]time.Time // the leases that it has yet to return, with the time of the recall
	// the recalled write leases that only patient requests have wanted; these have no deadline
	unhurried map[lcfs.Ino]struct{}
	wanted    time.Time // when another session last wanted one of its leases
	times     int       // how often that happened in quick succession
}

// hasRecallDeadline reports whether the recall of a lease has a deadline.
func (s *session) hasRecallDeadline(ino lcfs.Ino) bool {
	_, unhurried := s.unhurried[ino]
	return !unhurried
}

// addSession adds a blank session, replacing any earlier record of it.
func (t *Table) addSession(sid lcfs.SessionID, heard time.Time) *session {
	t.forgetSession(sid)
	s := &session{heard: heard, leases: map[lcfs.Ino]struct{}{}, recalled: map[lcfs.Ino]time.Time{},
		unhurried: map[lcfs.Ino]struct{}{}}
	t.sessions[sid] = s
	t.trackSession(sid, s)
	return s
}

// Table holds one leader's knowledge of the sessions during its term.
type Table struct {
	Opens *Opens
	// NoteRecall, if not nil, gets each lease that a request recalls. It must not use the table.
	NoteRecall func(Conflict)

	sessions map[lcfs.SessionID]*session
	sessionTotals
	retry bool // see Retry
	woken bool // a silent session has been heard again; see Retry

	dirs     map[lcfs.Ino]*directory
	disputes disputes
	queues   queues

	alone   lcfs.SessionID // the holder of the volume lease; zero if none
	number  uint64         // of that lease
	granted uint64         // the last such number issued in this term
}

// New returns the table for a new term. known lists the sessions in the log. Lease numbers are
// unique because they include term.
func New(now time.Time, term uint64, known []lcfs.SessionID) *Table {
	t := &Table{sessions: map[lcfs.SessionID]*session{}, granted: term << 32, dirs: map[lcfs.Ino]*directory{},
		Opens: NewOpens(), disputes: disputes{of: map[lcfs.Ino]*dispute{}},
		queues: queues{of: map[lcfs.Ino][]*Turn{}, stirred: map[lcfs.Ino]struct{}{}}}
	t.found, t.outages = now, outages{epoch: now, graceUntil: map[int64]time.Time{}}
	for _, sid := range known {
		t.addSession(sid, now)
	}
	return t
}

// Hello records a new stream of a session that is in the log. claim is the number of the volume
// lease that the mount claims, or 0. kept says whether the session keeps that lease.
func (t *Table) Hello(now time.Time, sid lcfs.SessionID, claim uint64) (kept bool) {
	s := t.sessions[sid]
	if s == nil {
		s = t.addSession(sid, now)
	} else if !s.hello && (now.Sub(t.found) < SilentLimit || !t.outages.hearsAnybody(now)) {
		t.found = now
	}
	kept = claim != 0 && (t.alone == sid && t.number == claim ||
		// granted by an earlier leader, and this leader has granted nothing yet
		!s.hello && len(t.dirs) == 0 && t.granted&0xffffffff == 0)
	t.outages.hearSession(now, s)
	s.hello = true
	since, recalled := s.recalled[lcfs.WholeVolume]
	recalled = recalled && s.hasRecallDeadline(lcfs.WholeVolume)
	t.dropLease(lcfs.WholeVolume, sid) // the grant or the return may have been lost
	if kept {
		t.grantVolumeLease(sid, claim)
	}
	if kept && recalled { // the recall may have been lost and is repeated, but its deadline stays
		s.recalled[lcfs.WholeVolume] = since
	}
	t.updateSession(s)
	return kept
}

// grantVolumeLease gives the volume lease to a session.
func (t *Table) grantVolumeLease(sid lcfs.SessionID, number uint64) {
	t.alone, t.number = sid, number
	t.grantLease(lcfs.WholeVolume, sid, true)
}

// RecordKeepAlive records a keep-alive, and reports whether to answer it. A mount that keeps
// recalled leases for too long gets no more answers, so it has stopped trusting them when its
// session ends. flushing says that the mount is flushing in order to return them.
func (t *Table) RecordKeepAlive(now time.Time, sid lcfs.SessionID, flushing bool) bool {
	s := t.sessions[sid]
	if s == nil {
		return false
	}
	if s.resting {
		s.heard = now.Add(-SilentLimit) // only the hour of absentLimit begins anew
		return true
	}
	if flushing {
		s.asked = now
	}
	if t.Overdue(now, sid) {
		return false
	}
	if now.Sub(s.heard) >= SilentLimit { // the session is admitted again
		t.woken = true
		defer t.updateSession(s)
	}
	t.outages.hearSession(now, s)
	return true
}

// Overdue reports whether a session has missed the deadline for returning a recalled lease, or is
// being ended. The leader must not welcome such a session. A mount may have much to flush, so it
// gets more time as long as its requests keep coming.
func (t *Table) Overdue(now time.Time, sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	if s == nil {
		return false
	}
	if !s.ending.IsZero() && now.Sub(s.ending) < SilentLimit {
		return true
	}
	unwanted := laterOf(t.deserted, s.only) // the deadline does not run while no other session is awake
	for ino, since := range s.recalled {
		if !s.hasRecallDeadline(ino) {
			continue
		}
		late := now.Sub(laterOf(since, unwanted))
		if late >= 5*recallLimit || late >= recallLimit && now.Sub(s.asked) >= SilentLimit {
			return true
		}
	}
	return false
}

// RecordLockWait records that a request waits for a lock that the session has.
func (t *Table) RecordLockWait(now time.Time, sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.locked = now
		t.updateSession(s)
	}
}

// RecordEarlyLockWait records that a request waits for a lock while some sessions have not reported
// their locks in this term.
func (t *Table) RecordEarlyLockWait(now time.Time) { t.locked = now }

// ForgetSession removes a session that has ended in the log, with its leases.
func (t *Table) ForgetSession(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		for ino := range s.leases {
			t.dropLease(ino, sid)
		}
	}
	t.forgetSession(sid)
	t.noteLeaseChange(lcfs.WholeVolume) // the table may be settled now
}

func (t *Table) forgetSession(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		t.untrackSession(s)
		delete(t.sessions, sid)
	}
}

// Admit reports whether a request of the session may be handled now. If so, the caller must call
// Done afterwards. If not, it asks again when Retry returns true. dirs are the directories whose
// leases cover the request's changes.
func (t *Table) Admit(now time.Time, sid lcfs.SessionID, dirs []lcfs.Ino) bool {
	s := t.sessions[sid]
	if s == nil || !s.hello || !t.Settled() && !t.hasLeasesOn(sid, true, dirs) {
		return false
	}
	if now.Sub(s.heard) >= SilentLimit {
		// the session slept, and its leases may go to other sessions at any moment; a keep-alive
		// wakes it
		return false
	}
	s.busy++
	s.asked = now
	t.updateSession(s)
	return true
}

// Done ends a request that Admit admitted.
func (t *Table) Done(sid lcfs.SessionID) {
	if s := t.sessions[sid]; s != nil {
		s.busy--
		t.updateSession(s)
	}
}

// Settled reports whether every session has said hello in this term, so that all leases and open
// inodes are known.
func (t *Table) Settled() bool { return t.are[unheard] == 0 }

// Retry reports whether, since its last call, something has happened after which Admit or
// BeginAccess may accept a request that they refused. Thousands of requests may wait for the last
// hello. Before that hello a retry is pointless, unless a silent session has woken.
func (t *Table) Retry() bool {
	retry := t.woken || t.retry && t.Settled()
	if retry {
		t.retry, t.woken = false, false
	}
	return retry
}

// Silent reports whether this leader has not heard a session for SilentLimit, or found it asleep.
func (t *Table) Silent(now time.Time, sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	return s != nil && now.Sub(s.heard) >= SilentLimit
}

// Sleeps reports whether a silent session has a write lease that covers a directory.
func (t *Table) Sleeps(now time.Time, dir lcfs.Ino) bool { return t.Silent(now, t.Writer(dir)) }

// State describes a session for people: "live", "resting", "late", or "lost" if it has not said
// hello to this leader. It returns "" for an unknown session.
func (t *Table) State(now time.Time, sid lcfs.SessionID) string {
	s := t.sessions[sid]
	switch {
	case s == nil:
		return ""
	case !s.hello:
		return "lost"
	case s.resting:
		return "resting"
	case now.Sub(s.heard) >= SilentLimit:
		return "late"
	}
	return "live"
}

// Leases counts a session's directory leases, and those among them that it has yet to return. The
// volume lease does not count.
func (t *Table) Leases(sid lcfs.SessionID) (has, recalled int) {
	if s := t.sessions[sid]; s != nil && sid != t.alone {
		return len(s.leases), len(s.recalled)
	}
	return 0, 0
}

// Writer returns the session that has the write lease on a directory or on the whole volume, or
// zero.
func (t *Table) Writer(dir lcfs.Ino) lcfs.SessionID {
	if d := t.dirs[dir]; d != nil && len(d.holders) > 0 && d.holders[0].write {
		return d.holders[0].sid
	}
	return t.alone
}
