package sessions

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// This file adds turns and prefetches to the model of model_test.go.

type modelTurn struct {
	ask   message
	began time.Time
	end   time.Time // zero while the turn waits
}

// leadAtDistance handles the requests for turns and prefetches, and reports whether the leader is
// done with ask.
func (w *world) leadAtDistance(m *node, ask *message) bool {
	dirs := []lcfs.Ino{ask.dir}
	switch ask.kind {
	case "turn":
		w.queueTurn(m, *ask)
	case "unused":
		w.tell(w.table.RecallUnused(w.now, m.sid, dirs))
	case "upgrade":
		writer := w.table.Writer(ask.dir)
		_, actions := w.table.UpgradeLeases(w.now, m.sid, dirs)
		if w.tell(actions); len(actions) > 0 && writer != (lcfs.SessionID{}) {
			w.t.Fatalf("an upgrade beside a write lease causes %+v", actions)
		}
	case "free": // the second directory stands for a subdirectory
		leased, actions := w.table.OfferLeases(w.now, m.sid, append(dirs, ask.dir%3+1))
		if w.tell(actions); slices.ContainsFunc(actions, func(a Action) bool { return a.Kind != Grant }) {
			w.t.Fatalf("a prefetch causes %+v", actions)
		}
		if slices.Contains(leased, ask.dir) {
			ask.kind = "get"
			return false
		}
		m.down = append(m.down, message{kind: "busy", dir: ask.dir})
	default:
		return false
	}
	return true
}

// queueTurn queues a turn on one directory, or on two as for a rename.
func (w *world) queueTurn(m *node, ask message) {
	dirs := []lcfs.Ino{ask.dir, ask.dir%3 + 1}[:1+w.rnd.IntN(2)]
	u := w.table.QueueTurn(w.now, m.sid, TurnRequest{Inodes: dirs, Dirs: dirs, Write: ask.write,
		Firm: true, Length: time.Duration(w.rnd.IntN(4)) * time.Second})
	if u == nil {
		m.up = append(m.up, ask)
	} else {
		w.turns[u] = &modelTurn{ask: ask}
	}
	w.tell(nil)
}

func (w *world) beginTurn(m *node, a Action) {
	turn := w.turns[a.Turn]
	turn.began = w.now
	turn.end, turn.ask.turn, turn.ask.kind = w.now.Add(a.Length), a.Turn, "get"
	if turn.ask.write {
		turn.ask.kind = "alone"
	}
	if a.Turn.Firm {
		w.firm++
	}
	m.up = append(m.up, turn.ask)
}

// checkTurnsHold fails if a commit has taken effect in another mount's firm turn. Under the volume
// lease a mount has no rivals, so its turn need not outlast that lease.
func (w *world) checkTurnsHold(v visit) {
	for u := range w.turns {
		if u.Firm && u.hasBegun() && u.access.sid != v.sid && slices.Contains(u.Inodes, v.ask.dir) &&
			w.turns[u].began.Sub(v.commit.began) < maxHold && !u.access.alone && !v.alone {
			w.t.Fatalf("directory %d changes in the firm turn of another mount", v.ask.dir)
		}
	}
}

// expireTurns ends the turns whose time is over, and checks that the waiting ones have something to
// wait for.
func (w *world) expireTurns() {
	if len(w.turns) == 0 {
		return
	}
	w.endTurns(func(u *Turn) bool { return u.hasBegun() && w.now.After(w.turns[u].end) })
	for u := range w.turns {
		if u.hasBegun() {
			return
		}
	}
	if len(w.turns) > 0 && len(w.visits) == 0 && w.table.are[owing] == 0 {
		w.t.Fatal("all turns wait")
	}
}

func (w *world) endTurns(which func(*Turn) bool) {
	byTicket := func(a, b *Turn) int { return cmp.Compare(a.ticket, b.ticket) }
	for _, u := range slices.SortedFunc(maps.Keys(w.turns), byTicket) {
		if which(u) {
			w.tell(w.table.EndTurn(w.now, u))
		}
	}
}
