package mounts

import (
	"slices"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/wire"
)

// asksForTurn reports whether a Get needs a turn even if no lease is in its way.
func asksForTurn(g *wire.Get) bool {
	asks := g.Alone || g.Series || g.Firm != nil
	return asks && !g.IfFree
}

// turnRequestOf returns the turn in which to answer a Get. dirs are the directories whose leases
// are known to cover its rows; turnRequestOf may add more.
func (t *mountStream) turnRequestOf(g *wire.Get, dirs *dirSet) sessions.TurnRequest {
	mayWrite := t.mayWrite()
	r := sessions.TurnRequest{Write: g.Alone && mayWrite, Series: g.Series && mayWrite, Patient: g.Upkeep,
		Firm: g.Alone || g.Firm != nil, Wide: g.Firm.GetWide(), Number: g.Firm.GetNumber(),
		Length: time.Duration(g.Firm.GetMillis()) * time.Millisecond,
		Hold:   time.Duration(g.HoldMillis) * time.Millisecond}
	if r.Firm {
		for _, n := range t.all.pairWithLeaseDirs(g.Inodes) {
			if n.Dir != 0 {
				r.Inodes = append(r.Inodes, n.Ino)
				dirs.add(n.Dir)
			}
		}
	}
	r.Dirs = slices.Clone(dirs.list)
	return r
}

// waitingGet is a Get that needs a turn.
type waitingGet struct {
	t      *mountStream
	id     uint64
	g      *wire.Get
	dirs   *dirSet          // see tryGet
	finish func()           // called once, when the Get has its answer or needs none
	late   <-chan time.Time // ends the wait of upkeep: programs in its mount may need the same inode

	hasWaited  bool // a turn did not begin at once
	isReported bool // the mount knows that
}

// answerInTurn answers a Get in its turn, and returns when that is over. If reading reveals further
// directories with leases in the way, it takes another turn with these.
func (t *mountStream) answerInTurn(id uint64, g *wire.Get, dirs *dirSet, finish func()) {
	w := &waitingGet{t: t, id: id, g: g, dirs: dirs, finish: finish}
	if g.Upkeep {
		w.late = time.After(sessions.SilentLimit)
	}
	for !w.takeTurn() {
	}
}

// takeTurn waits for one turn, and reports whether the Get is finished.
func (w *waitingGet) takeTurn() (isFinished bool) {
	t, r := w.t, w.t.turnRequestOf(w.g, w.dirs)
	if w.isUpkeepBlocked() { // before the turn recalls a lease
		w.refuseUpkeep()
		return true
	}
	begun := make(chan time.Duration, 1)
	turn, gate := t.queueTurn(r, begun)
	if turn == nil {
		_, ok := w.await(nil, gate, nil)
		return !ok
	}
	end := func() {
		t.all.updateSessions(func(table *sessions.Table) { t.all.sendLeaseActions(table.EndTurn(time.Now(), turn)) })
	}
	defer end()
	w.hasWaited = w.hasWaited || len(begun) == 0
	length, ok := w.await(turn, nil, begun)
	if !ok {
		return true
	}
	defer time.AfterFunc(length, end).Stop() // answering may block, if the mount reads nothing
	if !t.tryGet(w.id, w.g, w.dirs, w.hasWaited) {
		return false
	}
	if w.finish(); r.Firm {
		select {
		case <-begun:
		case <-t.ctx.Done():
		}
	}
	return true
}

// queueTurn puts a turn into the queues. begun gets the turn's length when it begins, and is closed
// when it ends. If the turn is nil, the caller tries again when gate is closed.
func (t *mountStream) queueTurn(r sessions.TurnRequest,
	begun chan<- time.Duration) (turn *sessions.Turn, gate <-chan struct{}) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if turn = t.all.table.QueueTurn(time.Now(), t.sid, r); turn != nil {
		t.all.turns[turn] = begun
	}
	t.all.sendLeaseActions(nil)
	return turn, t.all.gate
}

// await waits until a turn begins or is released, or else until gate is closed. If ok is false, it
// has finished the Get: the stream has ended, or upkeep waits no longer.
func (w *waitingGet) await(turn *sessions.Turn, gate <-chan struct{},
	begun <-chan time.Duration) (length time.Duration, ok bool) {
	t := w.t
	for isLate := false; !isLate && !w.isUpkeepBlocked(); {
		select {
		case length = <-begun:
			return length, true
		case <-gate:
			return 0, true
		case <-t.ctx.Done():
			t.finishRequest()
			return 0, false
		case <-w.late:
			isLate = true
		case <-time.After(time.Second):
			w.reportWait()
			if turn != nil {
				t.all.updateSessions(func(table *sessions.Table) { table.RetryTurn(turn) })
			}
		}
	}
	w.refuseUpkeep()
	return 0, false
}

// reportWait tells the mount, once, that the Get waits for other mounts.
func (w *waitingGet) reportWait() {
	if !w.isReported {
		w.isReported = true
		w.t.out.push(&wire.Down{Body: &wire.Down_Waiting{Waiting: w.id}})
	}
}

func (w *waitingGet) refuseUpkeep() {
	w.t.sendError(w.id, errLeased)
	w.t.finishRequest()
}

// isUpkeepBlocked reports whether the Get is upkeep that would have to wait for a silent mount.
func (w *waitingGet) isUpkeepBlocked() bool {
	if !w.g.Upkeep {
		return false
	}
	w.t.all.mu.Lock()
	defer w.t.all.mu.Unlock()
	return w.t.all.hasSleepingWriter(time.Now(), w.dirs.list)
}
