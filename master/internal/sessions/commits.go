package sessions

import (
	"cmp"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// pendingCommit is a commit on its way through the log.
type pendingCommit struct {
	*meta.Commit
	seq   uint64 // of its command
	began time.Time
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

// ContinueSeries says that further changes will follow the commit. The access then earns write
// leases despite a dispute, and despite the open files of other sessions.
func (v *Access) ContinueSeries() { v.series = true }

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

// overtakesFirmTurn reports whether a commit touches a firm turn of another session. A turn does
// not count while it waits for a lease, or for a running turn of sid.
func (t *Table) overtakesFirmTurn(sid lcfs.SessionID, c *meta.Commit, dirs []lcfs.Ino) bool {
	refuses := func(u *Turn) bool {
		isRival := u.Firm && u.isFree && u.session.sid != sid
		return isRival && u.isTouchedBy(c) && !t.waitsForTurnOf(u, sid)
	}
	return slices.ContainsFunc(dirs, func(ino lcfs.Ino) bool { return slices.ContainsFunc(t.queues.of[ino], refuses) })
}

func (t *Table) waitsForTurnOf(u *Turn, sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	blocks := func(own *Turn) bool { return own.hasBegun() && own.sharesDir(u) && own.overlaps(u) }
	return s != nil && !u.hasBegun() && slices.ContainsFunc(s.turns, blocks)
}

// endUsedTurns ends the running turns that a session has used for a commit.
func (t *Table) endUsedTurns(now time.Time, s *session, c *meta.Commit) (actions []Action) {
	for _, u := range slices.Clone(s.turns) {
		isInTurn := func(n meta.Inode) bool { return slices.Contains(u.Dirs, n.Home()) }
		isRunning := u.Firm && u.hasBegun()
		if isRunning && u.isTouchedBy(c) && slices.ContainsFunc(c.Inodes, isInTurn) {
			actions = append(actions, t.EndTurn(now, u)...)
		}
	}
	return actions
}
