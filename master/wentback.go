package master

import (
	"cmp"
	"context"
	"crypto/hmac"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/events"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Masters go back when their directory is replaced by an older copy, or when a disk loses what it
// had said was synced. Then they have forgotten changes that mounts were told of, and would give
// the same numbers a second time. Mounts and chunkservers prove it, and a new incarnation begins:
// all sessions end, and numbers go on elsewhere.

// returnWait is how long a master has led at least before it begins a new incarnation. Its
// directory may be a copy from when it was the only master. Then the others lead, and reach it
// within this time.
const returnWait = 12 * time.Second

// memory compares what mounts and chunkservers remember of the masters with what they know.
type memory struct {
	*leader
	before int64                       // time of the last change before this term; 0: not known
	mu     sync.Mutex                  // held while an incarnation begins
	lost   atomic.Pointer[events.Lost] // what the masters have forgotten; nil: nothing, as far as this leader knows
}

func newMemory(l *leader) *memory {
	command, _ := consensus.Command(l.term.Node, consensus.Newest(l.term.Node))
	return &memory{leader: l, before: state.EntryTime(command)}
}

// check begins a new incarnation if p is proof of a command that is not in this log. Kinds:
// Unavailable if another master may still have it, Unauthenticated without proof.
func (l *memory) check(ctx context.Context, p *wire.LogPosition) error {
	const op = "compare with the masters' log"
	if !l.term.Lacks(p) {
		return nil
	}
	if !l.term.Proven(p) {
		return lcfs.Errorf(op, lcfs.Unauthenticated,
			"somebody claims without proof to know command %d of incarnation %d, which these masters lack", p.Index,
			p.Incarnation)
	}
	if err := l.term.Node.Verify(ctx); err != nil { // another master may lead, and have it
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.term.Lacks(p) { // somebody else has proven it meanwhile
		return nil
	}
	lost := &events.Lost{From: time.Unix(0, min(l.before, p.Time)), Until: time.Unix(0, p.Time)}
	if before := l.lost.Load(); before != nil && before.Until.After(lost.Until) {
		lost = before
	}
	if l.lost.Swap(lost) == nil {
		l.log.Warn(lacking(l.term.ID, lost))
	}
	if l.term.Now().Sub(l.term.Began) < returnWait && !l.m.cfg.Private {
		return lcfs.Errorf(op, lcfs.Unavailable, "%s", lacking(l.term.ID, lost))
	}
	l.log.Error("the masters have gone back to an earlier state: changes are lost, and all sessions end", "from",
		lost.From, "until", lost.Until, "server", l.term.ID)
	return newIncarnation(l.leader, p.Incarnation)
}

// checkMount is check for a mount. Its memory may also be void because of what others have proven.
func (l *memory) checkMount(ctx context.Context, p *wire.LogPosition) error {
	const op = "open session"
	err := l.check(ctx, p)
	switch {
	case p == nil:
		return nil
	case lcfs.KindOf(err) == lcfs.Unauthenticated: // no reason to keep it out
		return lcfs.E(op, lcfs.Fenced, err)
	case err != nil || p.Incarnation == uint32(l.term.Cluster().Incarnation):
		return err
	}
	lost := cmp.Or(l.lost.Load(), events.ParseLost(l.told()), &events.Lost{})
	return lcfs.Errorf(op, lcfs.Fenced, "%s", lost)
}

// told returns what people know of the present incarnation.
func (l *memory) told() (value string) {
	l.term.View(func(v *state.View) { value = state.ToldOf(v, events.Incarnation) })
	return value
}

func lacking(id lcfs.ServerID, lost *events.Lost) string {
	return fmt.Sprintf("%s lacks changes that were made until %s, and waits whether another master has them", id,
		lost.Until.Format(time.DateTime))
}

// remindFor is how long `lcfs status` says that changes were lost.
const remindFor = 7 * 24 * time.Hour

// reasons says what masters have forgotten, or may have.
func (l *memory) reasons() (out []reason) {
	if lost := l.lost.Load(); lost != nil && l.term.Now().Sub(l.term.Began) < returnWait && !l.m.cfg.Private {
		return []reason{{degraded, l.term.ID, "", lacking(l.term.ID, lost), "wait some seconds"}}
	}
	if lost := events.ParseLost(l.told()); lost != nil && time.Since(lost.Told) < remindFor {
		out = append(out, reason{Health: healthy, What: lost.String(),
			Remedy: "see 'The masters have gone back' in docs/TROUBLE.md"})
	}
	return out
}

// beginIncarnation makes this cluster newer than a leader that a chunkserver has obeyed and that
// these masters do not know of: they come from a backup, and so did others before them, or their
// directory is an old copy. Without proof that there was such a leader, a server is not believed:
// sessions end with this.
func (l *leader) beginIncarnation(incarnation uint32, term uint64, proof []byte) error {
	var began uint64
	l.term.View(func(v *state.View) { began = v.Began() })
	if have := uint32(l.term.Cluster().Incarnation); incarnation < have || incarnation == have && began <= term &&
		term <= l.term.Number {
		return nil
	}
	if want := l.term.Secrets().LeaderProof(incarnation, term); !hmac.Equal(proof, want[:]) {
		return lcfs.Errorf("attach chunkserver", lcfs.Unauthenticated,
			"it claims without proof to have obeyed a later leader, of incarnation %d and term %d", incarnation, term)
	}
	l.log.Warn("a chunkserver has obeyed later masters: this cluster begins a new incarnation", "incarnation",
		incarnation+1)
	return newIncarnation(l, incarnation)
}

// newIncarnation begins the one that follows on another, and ends all sessions.
func newIncarnation(l *leader, after uint32) error {
	var over []state.Session
	l.term.View(func(v *state.View) { over = v.Sessions() })
	if _, err := l.term.Propose(&state.BeginIncarnation{Incarnation: uint16(after) + 1,
		Term: l.term.Number}); lcfs.KindOf(err) == lcfs.Exist {
		return nil // because of another server, meanwhile
	} else if err != nil {
		return err
	}
	l.term.ReadCluster()
	l.servers.CompareAnew()
	for _, s := range over {
		l.mounts.ForgetSession(s.SID)
	}
	return nil
}
