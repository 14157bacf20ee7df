package sessions

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	maxTurns = 64 // turns of one session in the queues; further requests wait
	// a turn on more inodes than this covers their homes instead, so that comparing turns is cheap
	maxTurnInodes = 16
)

// TurnRequest describes the turn that a session wants.
type TurnRequest struct {
	Inodes []lcfs.Ino // must exist: a new inode may lie under a lease that is yet to be granted
	Dirs   []lcfs.Ino // the homes of Inodes, and of all else that the request uses; no duplicates
	Wide   bool       // the turn covers all inodes whose home is in Dirs
	Write  bool       // a commit follows
	Series bool       // the session wants write leases; see Access.ContinueSeries
	// Firm says that the turn refuses commits, and goes on after its answer. Write and Series imply
	// it. Any other turn only waits for leases.
	Firm    bool
	Length  time.Duration // that a firm turn may last
	Hold    time.Duration // the length of the session's hold
	Number  uint64        // the mount's name for the turn; see ReleaseTurn
	Patient bool          // no program waits; see BeginPatientAccess
}

// Turn is a request's place among the requests that want the same directories.
type Turn struct {
	TurnRequest
	session *session
	queued  time.Time
	place   time.Time // the session's place when it queued the turn; see yieldAfterTurn
	ticket  uint64    // orders the turns with the same place
	isFree  bool      // no lease was in its way when it was last tried
	access  *Access   // nil while the turn waits; stays open, so that no conflicting lease is given
	ended   bool
}

// queues holds the turns of all directories.
type queues struct {
	of      map[lcfs.Ino][]*Turn
	tickets uint64
	stirred map[lcfs.Ino]struct{} // the queues that AdvanceQueues has to visit
	stirAll bool                  // all of them, once the table is settled
}

// QueueTurn puts a turn of an admitted session into the queues. A BeginTurn action announces its
// start. The caller must call EndTurn when the action's Length has passed, or when the stream ends.
// If the session has too many turns, the Turn is nil; the caller may try again after Retry.
func (t *Table) QueueTurn(now time.Time, sid lcfs.SessionID, r TurnRequest) *Turn {
	s := t.sessions[sid]
	if s == nil || len(s.turns) == maxTurns {
		return nil
	}
	t.prepareHold(now, s, r.Hold)
	t.queues.tickets++
	u := &Turn{TurnRequest: r, session: s, queued: now, place: s.hold.place, ticket: t.queues.tickets}
	isRunning := func(own *Turn) bool { return own.Firm && own.hasBegun() && own.sharesDir(u) }
	if !r.Write && !r.Firm && slices.ContainsFunc(s.turns, isRunning) {
		u.Series = false // the read may be a part of that turn's operation
	}
	u.Write = u.Write || u.Series
	u.Firm = u.Firm || u.Write
	u.Wide = u.Wide || u.Series || len(r.Inodes) > maxTurnInodes
	for _, ino := range u.queues() {
		t.queues.of[ino] = append(t.queues.of[ino], u)
	}
	t.stirQueues(u.queues()...)
	s.turns = append(s.turns, u)
	s.busy++ // keeps the volume lease from other sessions
	t.updateSession(s)
	return u
}

func (u *Turn) hasBegun() bool { return u.access != nil }

// queues returns the directories in whose queues the turn stands. A request for inodes that do not
// exist has no directory, and may still have to wait for the volume lease.
func (u *Turn) queues() []lcfs.Ino {
	if len(u.Dirs) == 0 {
		return []lcfs.Ino{lcfs.WholeVolume}
	}
	return u.Dirs
}

func (u *Turn) sharesDir(other *Turn) bool {
	return slices.ContainsFunc(u.Dirs, func(ino lcfs.Ino) bool { return slices.Contains(other.Dirs, ino) })
}

// compareTurns orders the turns of all queues alike, so that they never wait in a cycle.
func compareTurns(a, b *Turn) int {
	return cmp.Or(a.place.Compare(b.place), cmp.Compare(a.ticket, b.ticket))
}

// overlaps reports whether two turns in the queue of one directory share an inode.
func (u *Turn) overlaps(other *Turn) bool {
	return u.Wide || other.Wide ||
		slices.ContainsFunc(u.Inodes, func(ino lcfs.Ino) bool { return slices.Contains(other.Inodes, ino) })
}

// isTouchedBy reports whether a commit in one of the turn's directories changes an inode of the
// turn.
func (u *Turn) isTouchedBy(c *meta.Commit) bool {
	for i := range c.Inodes {
		if u.Wide || slices.Contains(u.Inodes, c.Inodes[i].Ino) {
			return true
		}
	}
	return false
}

// stirQueues makes AdvanceQueues visit the queues of some directories.
func (t *Table) stirQueues(dirs ...lcfs.Ino) {
	for _, ino := range dirs {
		if len(t.queues.of[ino]) > 0 {
			t.queues.stirred[ino] = struct{}{}
		}
	}
}

// RetryTurn makes AdvanceQueues try a turn again. A turn ignores old commits, because a commit
// stays under way while its mount reads no answers. So call RetryTurn now and then while it waits.
func (t *Table) RetryTurn(u *Turn) { t.stirQueues(u.Dirs...) }

// AdvanceQueues begins the turns that need not wait any more, and recalls the leases that the
// others wait for. Call it after each event, before the table is used again.
func (t *Table) AdvanceQueues(now time.Time) (actions []Action) {
	q := &t.queues
	if q.stirAll && t.Settled() {
		q.stirAll = false
		t.stirQueues(slices.Collect(maps.Keys(q.of))...)
	}
	for len(q.stirred) > 0 {
		var waiting []*Turn
		for ino := range q.stirred {
			waiting = append(waiting, q.of[ino]...)
		}
		clear(q.stirred)
		waiting = slices.DeleteFunc(waiting, (*Turn).hasBegun)
		slices.SortFunc(waiting, compareTurns)
		for _, u := range slices.Compact(waiting) {
			actions = append(actions, t.tryTurn(now, u)...)
		}
	}
	return actions
}

// tryTurn begins a turn with its gifts, unless it must wait.
func (t *Table) tryTurn(now time.Time, u *Turn) []Action {
	use := dirUse{sid: u.session.sid, write: u.Write}
	recalls, isFree := t.clearLeases(now, use, u.Dirs, u.Patient)
	if u.isFree && !isFree { // turns behind it may have waited for it
		t.stirQueues(u.Dirs...)
	}
	u.isFree = isFree
	if !isFree || u.Firm && t.waitsForOthers(now, u) {
		return recalls
	}
	u.access = t.openAccess(now, use, u.Dirs)
	u.access.turn, u.access.series = u, u.Series
	if t.Silent(now, use.sid) {
		u.Firm, u.Length = false, 0
	}
	var gifts []Action
	u.session.hold.start(now, u)
	if u.session.hold.left(now) > 0 {
		gifts = t.GiveLeases(now, u.access)
	}
	return append(gifts, Action{Kind: BeginTurn, SID: use.sid, Turn: u, Length: limitHold(u.Length)})
}

// waitsForOthers reports whether an overlapping turn goes before a firm turn, or a commit under way
// would outdate the rows that it begins with. A turn that waits for a lease holds no other turn up:
// the holder's flush may need that one.
func (t *Table) waitsForOthers(now time.Time, u *Turn) bool {
	goesFirst := func(other *Turn) bool {
		isAhead := other.Firm && other.isFree && compareTurns(other, u) < 0
		return (other.hasBegun() || isAhead) && other.overlaps(u)
	}
	outdates := func(use dirUse) bool {
		c := use.commit
		isOthersCommit := c != nil && use.sid != u.session.sid
		return isOthersCommit && now.Sub(c.began) < maxHold && u.isTouchedBy(c.Commit)
	}
	return slices.ContainsFunc(u.Dirs, func(ino lcfs.Ino) bool {
		d := t.dirs[ino]
		return slices.ContainsFunc(t.queues.of[ino], goesFirst) || d != nil && slices.ContainsFunc(d.uses, outdates)
	})
}

// isReservedForTurn reports whether a lease for the session of an access would be in the way of a
// waiting turn. A turn's own gifts give way only to the turns ahead of it.
func (t *Table) isReservedForTurn(ino lcfs.Ino, v *Access, write bool) bool {
	return slices.ContainsFunc(t.queues.of[ino], func(other *Turn) bool {
		conflicts := other.session.sid != v.sid && (write || other.Write)
		return conflicts && !other.hasBegun() && (v.turn == nil || compareTurns(other, v.turn) < 0)
	})
}

// ReleaseTurn ends the session's turn with this number, if there is one.
func (t *Table) ReleaseTurn(now time.Time, sid lcfs.SessionID, number uint64) []Action {
	if s := t.sessions[sid]; s != nil {
		if i := slices.IndexFunc(s.turns, func(u *Turn) bool { return u.Number == number }); i >= 0 {
			return t.EndTurn(now, s.turns[i])
		}
	}
	return nil
}

// EndTurn ends a turn, running or waiting, unless it has ended already.
func (t *Table) EndTurn(now time.Time, u *Turn) (actions []Action) {
	if u.ended {
		return nil
	}
	u.ended = true
	isThis := func(other *Turn) bool { return other == u }
	for _, ino := range u.queues() {
		if t.queues.of[ino] = slices.DeleteFunc(t.queues.of[ino], isThis); len(t.queues.of[ino]) == 0 {
			delete(t.queues.of, ino)
		}
	}
	t.stirQueues(u.Dirs...)
	if u.hasBegun() {
		actions = t.EndAccess(now, u.access, false)
	}
	if s := u.session; t.sessions[s.sid] == s {
		t.retry = t.retry || len(s.turns) == maxTurns
		s.turns = slices.DeleteFunc(s.turns, isThis)
		t.Done(s.sid)
		if u.hasBegun() && s.hold.left(now) == 0 {
			t.yieldAfterTurn(now, s, u)
		}
		if u.hasBegun() && !slices.ContainsFunc(u.Dirs, s.keepsLease) {
			s.stopHoldIfDone(now)
		}
	}
	return append(actions, Action{Kind: TurnOver, SID: u.session.sid, Turn: u})
}

// yieldAfterTurn sends the later turns in the directories of an ended one to the back, because
// their session has used up its hold. Its turns in other directories keep their place.
func (t *Table) yieldAfterTurn(now time.Time, s *session, ended *Turn) {
	for _, u := range s.turns {
		if u.ticket > ended.ticket && u.sharesDir(ended) {
			u.place = now
			t.stirQueues(u.Dirs...)
		}
	}
}
