package mounts

import (
	"errors"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	maxAlive = 64 // keep-alives of one mount that wait for the quorum
	// between two questions to the other masters whether this one still leads
	confirmEvery = 100 * time.Millisecond
)

// beat is a keep-alive that waits for its answer.
type beat struct {
	from *mountStream
	id   uint64
}

// keptAlive notes that the mount lives, and has that answered.
func (t *mountStream) keptAlive(id uint64, k *wire.KeepAlive) {
	answer := false
	t.current(func(table *sessions.Table) { answer = table.Heard(time.Now(), t.sid, k.Returning) })
	if k.Tally != nil {
		t.tell(k.Tally.Sum())
		k.Tally = nil // the rest is kept
	}
	t.tellUndone(k)
	t.told.Store(k)
	t.heard.Store(time.Now().UnixNano())
	if answer && t.beats.Add(1) <= maxAlive { // else the quorum does not answer; neither do we
		t.all.beats.add(beat{t, id})
	}
}

// answerAlive answers keep-alives of all mounts, after a majority of the masters has confirmed the
// leader since they came. What comes meanwhile, or soon after, shares the next question.
func (all *Mounts) answerAlive(beats []beat) {
	err := all.term.Node.Verify(all.term.Context())
	for _, b := range beats {
		b.from.beats.Add(-1)
		switch {
		case err == nil:
			b.from.out.push(&wire.Down{Id: b.id, Body: &wire.Down_Alive{Alive: &wire.Alive{Term: all.term.Number,
				Now: time.Now().UnixNano()}}})
		case !errors.Is(err, lcfs.Interrupted):
			b.from.out.push(refusal(b.id, err))
		}
	}
	select {
	case <-time.After(confirmEvery):
	case <-all.term.Done():
	}
}
