package mounts

import (
	"errors"
	"slices"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	maxAlive = 64 // most keep-alives of one mount that wait for the quorum
	// least time between two confirmations by the other masters that this one still leads
	confirmEvery = 100 * time.Millisecond
)

// pendingKeepAlive is a keep-alive that waits for its answer.
type pendingKeepAlive struct {
	from *mountStream
	id   uint64
}

// handleKeepAlive records a keep-alive and queues its answer.
func (t *mountStream) handleKeepAlive(id uint64, k *wire.KeepAlive) {
	answer := false
	t.runIfCurrent(func(table *sessions.Table) { answer = table.RecordKeepAlive(time.Now(), t.sid, k.Returning) })
	if k.Tally != nil {
		t.addTally(k.Tally.Sum())
		k.Tally = nil // the rest of the message is stored below
	}
	k.Unreached = t.reportUnreached(k.Unreached)
	t.recordTakeover(k.Takeover, k.Now)
	k.Takeover = nil
	k.Stopped = slices.Clone(k.Stopped[:min(len(k.Stopped), wire.MaxStoppedPrograms)])
	t.recordLosses(k)
	t.told.Store(k)
	t.heard.Store(time.Now().UnixNano())
	if answer && t.beats.Load() < maxAlive { // with more, the quorum is not answering
		t.beats.Add(1)
		t.all.volumes.beats.add(pendingKeepAlive{t, id})
	}
}

// answerKeepAlives answers a batch of keep-alives from all mounts, once a majority of the masters
// has confirmed the leader after their arrival. Keep-alives that arrive meanwhile, or soon after,
// share the next confirmation.
func (vs *Volumes) answerKeepAlives(beats []pendingKeepAlive) {
	err := vs.term.Node.Verify(vs.term.Context())
	round := uint32(vs.cfg.Ports.MountRound().Milliseconds())
	for _, b := range beats {
		b.from.beats.Add(-1)
		switch {
		case err == nil:
			now := time.Now()
			b.from.out.push(&wire.Down{Id: b.id, Body: &wire.Down_Alive{Alive: &wire.Alive{Term: vs.term.Number,
				Now: now.UnixNano(), ProbeRound: round, Doubt: int64(max(now.Sub(vs.term.ConfirmedNow()), 0)),
				Scarce: vs.cfg.Capacity.IsScarce(b.from.all.number)}}})
		case !errors.Is(err, lcfs.Interrupted):
			b.from.out.push(errorMessage(b.id, err))
		}
	}
	vs.term.Sleep(confirmEvery)
}
