package mounts

import (
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/wire"
)

// turnRequestOf returns the turn in which to answer a Get, or nil if the Get needs none. A mount
// whose commit a firm turn has refused gets a turn unasked: it would otherwise try again at once.
func (t *mountStream) turnRequestOf(g *wire.Get) *sessions.TurnRequest {
	asks := g.Turn || g.Firm != nil
	if g.IfFree || !asks && !g.Alone {
		return nil
	}
	r := &sessions.TurnRequest{Write: g.Alone && t.mayWrite(), Patient: g.Upkeep, Wide: g.Firm.GetWide(),
		Firm: time.Duration(g.Firm.GetMillis()) * time.Millisecond, Number: g.Firm.GetNumber()}
	var dirs dirSet
	for _, n := range t.all.pairWithLeaseDirs(g.Inodes) {
		if n.Dir != 0 {
			r.Inodes = append(r.Inodes, n.Ino)
			dirs.add(n.Dir)
		}
	}
	r.Dirs = dirs.list
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if !asks && !t.all.table.HasFirmTurns(t.sid, r.Dirs) {
		return nil
	}
	return r
}

// answerInTurn waits for the conflicting leases and then for a turn, and answers a Get in that
// turn. It returns when the turn is over. answer is as in retryGetAfterGate.
func (t *mountStream) answerInTurn(id uint64, g *wire.Get, r *sessions.TurnRequest, answer func() <-chan struct{}) {
	begun := make(chan time.Duration, 1)
	var turn *sessions.Turn
	queue := func() (gate <-chan struct{}) {
		if turn, gate = t.queueTurn(r, begun); turn == nil && gate == nil {
			t.sendError(id, errLeased)
			t.finishRequest()
		}
		return gate
	}
	if t.retryGetAfterGate(id, g, queue(), queue); turn == nil {
		return
	}
	end := func() {
		t.all.updateSessions(func(table *sessions.Table) { t.all.sendLeaseActions(table.EndTurn(time.Now(), turn)) })
	}
	defer end()
	length, ok := t.awaitTurn(turn, begun)
	if !ok {
		t.finishRequest()
		return
	}
	defer time.AfterFunc(length, end).Stop() // answering may block, if the mount reads nothing
	t.retryGetAfterGate(id, g, answer(), answer)
	select {
	case <-begun:
	case <-t.ctx.Done():
	}
}

// queueTurn is like beginGetAccess, for a turn. begun gets the turn's length when it begins, and is
// closed when it ends.
func (t *mountStream) queueTurn(r *sessions.TurnRequest,
	begun chan<- time.Duration) (turn *sessions.Turn, gate <-chan struct{}) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	now := time.Now()
	if r.Patient && t.all.hasSleepingWriter(now, r.Dirs) {
		return nil, nil
	}
	turn, actions := t.all.table.QueueTurn(now, t.sid, *r)
	if turn == nil {
		gate = t.all.gate
	} else {
		t.all.turns[turn] = begun
	}
	t.all.sendLeaseActions(actions)
	return turn, gate
}

// awaitTurn waits until a turn begins or is released. ok is false if the stream ends first.
func (t *mountStream) awaitTurn(turn *sessions.Turn, begun <-chan time.Duration) (length time.Duration, ok bool) {
	for {
		select {
		case length = <-begun:
			return length, true
		case <-t.ctx.Done():
			return 0, false
		case <-time.After(time.Second):
			t.all.updateSessions(func(table *sessions.Table) {
				t.all.sendLeaseActions(table.BeginTurnIfDue(time.Now(), turn))
			})
		}
	}
}
