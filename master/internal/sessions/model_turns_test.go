package sessions

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// This file has the leader's side of turns and prefetches in the model of model_test.go.

type modelTurn struct {
	*Turn
	ask        message
	began, end time.Time // zero while the turn waits
}

func (w *world) prefetch(m *node, ask message) {
	dir := ask.dirs[0]
	switch ask.kind {
	case "unused":
		w.tell(w.table.RecallUnused(w.now, m.sid, ask.dirs))
	case "upgrade":
		writer := w.table.Writer(dir)
		_, actions := w.table.UpgradeLeases(w.now, m.sid, ask.dirs)
		if w.tell(actions); len(actions) > 0 && writer != (lcfs.SessionID{}) {
			w.failf("an upgrade beside a write lease causes %+v", actions)
		}
	case "free": // the second directory stands for a subdirectory
		leased, actions := w.table.OfferLeases(w.now, m.sid, []lcfs.Ino{dir, dir%modelDirs + 1})
		if w.tell(actions); slices.ContainsFunc(actions, func(a Action) bool { return a.Kind != Grant }) {
			w.failf("a prefetch causes %+v", actions)
		}
		if slices.Contains(leased, dir) {
			w.beginGet(m, ask)
		} else {
			m.down = append(m.down, message{kind: "busy", op: ask.op})
		}
	}
}

func (w *world) queueTurn(m *node, ask message) {
	r := TurnRequest{Dirs: ask.dirs, Write: ask.write, Series: ask.series, Firm: ask.firm, Number: ask.number}
	if r.Firm {
		r.Inodes, r.Length = ask.op.inodes(), time.Duration(1+w.rnd.IntN(3))*time.Second
	}
	u := w.table.QueueTurn(w.now, m.sid, r)
	if u == nil {
		w.failf("the table refuses a turn")
	}
	w.turns = append(w.turns, &modelTurn{Turn: u, ask: ask})
	w.tell(nil)
}

func (w *world) beginTurn(m *node, a Action) {
	u := w.turns[slices.IndexFunc(w.turns, func(u *modelTurn) bool { return u.Turn == a.Turn })]
	u.began, u.end = w.now, w.now.Add(a.Length)
	if u.Firm {
		w.counts.firm++
	}
	u.ask.kind, u.ask.turn = "get", u.Turn
	m.up = append(m.up, u.ask)
}

// checkTurnsHold fails if a commit has taken effect in another mount's firm turn. Under the volume
// lease a mount has no rivals, so its turn need not outlast that lease.
func (w *world) checkTurnsHold(v visit) {
	for _, u := range w.turns {
		isRunning := u.Firm && u.hasBegun() && u.session.sid != v.sid && !u.access.alone && !v.alone
		isInTurn := func(n meta.Inode) bool {
			return slices.Contains(u.Inodes, n.Ino) || u.Series && slices.Contains(u.Dirs, n.Home())
		}
		if isRunning && u.began.Sub(v.commit.began) < maxHold && slices.ContainsFunc(v.commit.Inodes, isInTurn) {
			w.failf("directories %v change in the firm turn of another mount", v.ask.dirs)
		}
	}
}

// expireTurns ends a turn whose time is over.
func (w *world) expireTurns() {
	isOver := func(u *modelTurn) bool { return u.hasBegun() && w.now.After(u.end) }
	if i := slices.IndexFunc(w.turns, isOver); i >= 0 {
		w.tell(w.table.EndTurn(w.now, w.turns[i].Turn))
	}
}
