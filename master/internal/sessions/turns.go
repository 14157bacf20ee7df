package sessions

import (
	"cmp"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	advisoryTurn = 10 * time.Millisecond // length of a turn that is not firm
	maxTurn      = 5 * time.Second       // greatest length of a firm turn
	maxTurns     = 64                    // turns of one session in the queues; further requests wait
	// a turn on more inodes than this covers their homes instead, so that comparing turns is cheap
	maxTurnInodes = 16
)

// TurnRequest describes the turn that a session wants.
type TurnRequest struct {
	Inodes []lcfs.Ino    // must exist: a new inode may lie under a lease that is yet to be granted
	Dirs   []lcfs.Ino    // the homes of Inodes, without duplicates
	Wide   bool          // the turn covers all inodes whose home is in Dirs
	Write  bool          // a commit follows
	Firm   time.Duration // the wanted length of a firm turn; 0: the turn is advisory
	Number uint64        // the mount's name for the turn; see ReleaseTurn
	// Patient says that no program waits; see BeginPatientAccess.
	Patient bool
}

// Turn is a session's place among the sessions that want the same inodes.
type Turn struct {
	TurnRequest
	access  *Access   // stays open, so that no other session gets a conflicting lease
	arrival uint64    // the first ticket
	ticket  uint64    // of two overlapping turns, the one with the lower ticket goes first
	began   time.Time // zero while the turn waits
	ended   bool
}

// pendingCommit is a commit on its way through the log.
type pendingCommit struct {
	*meta.Commit
	seq   uint64 // of its command
	began time.Time
}

// turnState holds the turns of one session.
type turnState struct {
	turns []*Turn // in order of arrival
	// until this time, the session's turns for reading are advisory
	readerRest time.Time
}

// QueueTurn puts a turn of an admitted session into the queues. A BeginTurn action announces its
// start. The caller must call EndTurn when the action's Length has passed, or when the stream ends.
// A nil Turn means the same as a nil Access of BeginAccess.
func (t *Table) QueueTurn(now time.Time, sid lcfs.SessionID, r TurnRequest) (*Turn, []Action) {
	s := t.sessions[sid]
	if s == nil || len(s.turns) == maxTurns {
		return nil, nil
	}
	access, recalls := t.tryAccess(now, dirUse{sid: sid, write: r.Write}, r.Dirs, r.Patient)
	if access == nil {
		return nil, recalls
	}
	t.tickets++
	u := &Turn{TurnRequest: r, access: access, arrival: t.tickets, ticket: t.tickets}
	u.Wide = r.Wide || len(r.Inodes) > maxTurnInodes
	if u.Firm = min(r.Firm, maxTurn); !r.Write && now.Before(s.readerRest) {
		u.Firm = 0
	}
	for _, ino := range access.dirs {
		t.dirs[ino].turns = append(t.dirs[ino].turns, u)
	}
	s.turns = append(s.turns, u)
	s.busy++ // keeps the volume lease from other sessions
	t.updateSession(s)
	return u, t.BeginTurnIfDue(now, u)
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

func (u *Turn) hasBegun() bool { return !u.began.IsZero() }

// BeginTurnIfDue begins a turn unless an overlapping turn is ahead of it. A firm turn also waits
// for the commits under way, which would outdate the rows that it begins with. It ignores old ones,
// because a commit stays under way while its mount reads no answers. So call BeginTurnIfDue now and
// then for a turn that waits.
func (t *Table) BeginTurnIfDue(now time.Time, u *Turn) []Action {
	isAhead := func(other *Turn) bool { return other.ticket < u.ticket && other.overlaps(u) }
	outdates := func(use dirUse) bool {
		c := use.commit
		return c != nil && use.sid != u.access.sid && now.Sub(c.began) < maxTurn && u.isTouchedBy(c.Commit)
	}
	if u.ended || u.hasBegun() || slices.ContainsFunc(u.access.dirs, func(ino lcfs.Ino) bool {
		d := t.dirs[ino]
		return slices.ContainsFunc(d.turns, isAhead) || u.Firm > 0 && slices.ContainsFunc(d.uses, outdates)
	}) {
		return nil
	}
	u.began = now
	if t.Silent(now, u.access.sid) {
		u.Firm = 0
	}
	return []Action{{Kind: BeginTurn, SID: u.access.sid, Turn: u, Length: max(u.Firm, advisoryTurn)}}
}

// turnsIn returns the turns in the queues of some directories, each once.
func (t *Table) turnsIn(dirs []lcfs.Ino) (turns []*Turn) {
	for _, ino := range dirs {
		if d := t.dirs[ino]; d != nil {
			turns = append(turns, d.turns...)
		}
	}
	slices.SortFunc(turns, func(a, b *Turn) int { return cmp.Compare(a.ticket, b.ticket) })
	return slices.Compact(turns)
}

// HasFirmTurns reports whether other sessions than sid have firm turns in some directories.
func (t *Table) HasFirmTurns(sid lcfs.SessionID, dirs []lcfs.Ino) bool {
	return slices.ContainsFunc(t.turnsIn(dirs), func(u *Turn) bool { return u.Firm > 0 && u.access.sid != sid })
}

// BeginCommit is BeginPatientAccess for the commit with the number seq; dirs are the homes of its
// inodes. The Access is also nil if the commit would overtake a firm turn.
func (t *Table) BeginCommit(now time.Time, sid lcfs.SessionID, seq uint64, c *meta.Commit,
	dirs []lcfs.Ino) (*Access, []Action) {
	// A new stream may repeat a commit that is still under way. After a refusal, the mount would
	// make its change a second time.
	first := t.findPendingCommit(sid, seq, dirs)
	if first == nil && t.overtakesFirmTurn(sid, c, dirs) {
		return nil, nil
	}
	use := dirUse{sid: sid, write: true, commit: cmp.Or(first, &pendingCommit{c, seq, now})}
	v, actions := t.tryAccess(now, use, dirs, true)
	if v != nil {
		v.mayLose = first == nil && !t.hasLeasesOn(sid, true, dirs)
	}
	return v, actions
}

// MayLoseRace reports whether the access is that of a commit which the leader should compare with
// the present versions: no write lease protects it, and it repeats no commit under way.
func (v *Access) MayLoseRace() bool { return v.mayLose }

func (t *Table) findPendingCommit(sid lcfs.SessionID, seq uint64, dirs []lcfs.Ino) *pendingCommit {
	if len(dirs) == 0 {
		return nil
	}
	isSame := func(u dirUse) bool { return u.sid == sid && u.commit != nil && u.commit.seq == seq }
	for _, d := range [...]*directory{t.dirs[dirs[0]], t.dirs[lcfs.WholeVolume]} {
		if d == nil {
			continue
		}
		if i := slices.IndexFunc(d.uses, isSame); i >= 0 {
			return d.uses[i].commit
		}
	}
	return nil
}

// overtakesFirmTurn reports whether a commit touches a firm turn of another session, other than one
// that waits for a running turn of sid.
func (t *Table) overtakesFirmTurn(sid lcfs.SessionID, c *meta.Commit, dirs []lcfs.Ino) bool {
	for _, u := range t.turnsIn(dirs) {
		if u.Firm > 0 && u.access.sid != sid && u.isTouchedBy(c) && !t.waitsForTurnOf(u, sid) {
			return true
		}
	}
	return false
}

func (t *Table) waitsForTurnOf(u *Turn, sid lcfs.SessionID) bool {
	blocks := func(own *Turn) bool { return own.access.sid == sid && own.hasBegun() && own.overlaps(u) }
	return slices.ContainsFunc(u.access.dirs, func(ino lcfs.Ino) bool {
		return slices.ContainsFunc(t.dirs[ino].turns, blocks)
	})
}

// passTurns ends the running turns that a commit has used or outdated, and begins the turns that
// waited for the commit. done says whether the commit took effect.
func (t *Table) passTurns(now time.Time, v *Access, done bool) (actions []Action) {
	var used []*Turn
	for _, u := range t.turnsIn(v.dirs) {
		switch {
		case !u.isTouchedBy(v.commit.Commit):
		case !u.hasBegun():
			actions = append(actions, t.BeginTurnIfDue(now, u)...)
		case done && (u.Firm == 0 || u.access.sid == v.sid):
			used = append(used, u)
		}
	}
	for _, u := range used {
		actions = append(actions, t.EndTurn(now, u)...)
	}
	return actions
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
func (t *Table) EndTurn(now time.Time, u *Turn) []Action {
	if u.ended {
		return nil
	}
	u.ended = true
	isThis := func(other *Turn) bool { return other == u }
	for _, ino := range u.access.dirs {
		t.dirs[ino].turns = slices.DeleteFunc(t.dirs[ino].turns, isThis)
	}
	actions := append(t.EndAccess(now, u.access, false, nil), Action{Kind: TurnOver, SID: u.access.sid, Turn: u})
	changed := slices.Clone(u.access.dirs)
	if s := t.sessions[u.access.sid]; s != nil {
		t.retry = t.retry || len(s.turns) == maxTurns
		s.turns = slices.DeleteFunc(s.turns, isThis)
		t.Done(s.sid)
		if u.hasBegun() {
			changed = append(changed, t.yieldAfterTurn(now, s, u)...)
		}
	}
	slices.Sort(changed)
	for _, next := range t.turnsIn(slices.Compact(changed)) {
		actions = append(actions, t.BeginTurnIfDue(now, next)...)
	}
	return actions
}

// yieldAfterTurn keeps a session from holding inodes with one turn after another. Its turns that
// have queued behind the ended one go to the back; yieldAfterTurn returns their directories. After
// a firm turn for reading, the writers get as much time as that turn took.
func (t *Table) yieldAfterTurn(now time.Time, s *session, ended *Turn) (dirs []lcfs.Ino) {
	rests := !ended.Write && ended.Firm > 0
	if rests {
		s.readerRest = laterOf(s.readerRest, now.Add(now.Sub(ended.began)))
	}
	for _, u := range s.turns {
		if u.hasBegun() || u.arrival < ended.arrival || !u.overlaps(ended) {
			continue
		}
		if rests && !u.Write {
			u.Firm = 0
		}
		t.tickets++
		u.ticket = t.tickets
		dirs = append(dirs, u.access.dirs...)
	}
	return dirs
}
