package master

import (
	"cmp"
	"context"
	"crypto/hmac"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// The masters go back when an older copy replaces their directory, or when a disk loses synced
// data. They have then lost changes that they had confirmed to mounts, and would give out the same
// numbers a second time. Mounts and chunkservers prove the loss, and the leader begins a new
// incarnation: all sessions end, and new numbers come from another range.

const (
	// returnWait is how long a master must have led before it begins a new incarnation. Its
	// directory may be a copy from the time when it was the only master. In that case the other
	// masters have a leader, which reaches this master within returnWait.
	returnWait = 12 * time.Second
	remindFor  = 7 * 24 * time.Hour // `lcfs status` mentions lost changes for so long
)

// rollback compares the log positions that mounts and chunkservers remember with the masters' log.
type rollback struct {
	*leader
	before int64                       // time of the last change before this term; 0: unknown
	mu     wait.Mutex                  // held while an incarnation begins
	lost   atomic.Pointer[events.Lost] // nil: this leader knows of no loss

	refused atomic.Pointer[refusal] // nil: no member has come from a successor
}

func newRollback(l *leader) *rollback {
	command, _ := l.term.Node.ReadCommand(l.term.Node.AppliedIndex())
	return &rollback{leader: l, before: state.EntryTime(command)}
}

// checkPosition begins a new incarnation if p proves a command that this log lacks. Kinds:
// Unavailable if another master may still have the command, or from refuseSuccessorsMember;
// Unauthenticated if p has no valid proof.
func (l *rollback) checkPosition(ctx context.Context, p *wire.LogPosition) error {
	const op = "compare with the masters' log"
	if err := l.refuseSuccessorsMember(p); err != nil {
		return err
	}
	if !l.term.Lacks(p) {
		return nil
	}
	if !l.term.Proven(p) {
		return lcfs.Errorf(op, lcfs.Unauthenticated,
			"a peer claims without proof to know command %d of incarnation %d, which these masters lack", p.Index,
			p.Incarnation)
	}
	if err := l.term.Node.Verify(ctx); err != nil { // another master may lead and have the command
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.term.Lacks(p) { // another caller has begun the incarnation meanwhile
		return nil
	}
	lost := &events.Lost{From: time.Unix(0, min(l.before, p.Time)), Until: time.Unix(0, p.Time)}
	if before := l.lost.Load(); before != nil && before.Until.After(lost.Until) {
		lost = before
	}
	if l.lost.Swap(lost) == nil {
		l.log.Warn(describeLostChanges(l.term.ID, lost))
	}
	if l.term.Now().Sub(l.term.Began) < returnWait && !l.m.cfg.Private {
		return lcfs.Errorf(op, lcfs.Unavailable, "%s", describeLostChanges(l.term.ID, lost))
	}
	l.log.Error("the masters have gone back to an earlier state: changes are lost, and all sessions end", "from",
		lost.From, "until", lost.Until, "server", l.term.ID)
	return l.beginNextIncarnation(p.Incarnation)
}

// checkMountPosition is checkPosition for a mount. It also fences a mount whose position is of an
// earlier incarnation.
func (l *rollback) checkMountPosition(ctx context.Context, p *wire.LogPosition) error {
	const op = "open session"
	if err := l.refuseBesidePredecessor(); err != nil && l.m.self.Predecessor().SharesAddr {
		return err // elsewhere, a mount may look at the trial of a backup
	}
	err := l.checkPosition(ctx, p)
	switch {
	case p == nil:
		return err
	case lcfs.KindOf(err) == lcfs.Unauthenticated: // the mount may start a new session
		return lcfs.E(op, lcfs.Fenced, err)
	case err != nil || p.Incarnation == uint32(l.term.Cluster().Incarnation):
		return err
	}
	lost := cmp.Or(l.lost.Load(), events.ParseLost(l.recordedEvent()), &events.Lost{})
	return lcfs.Errorf(op, lcfs.Fenced, "%s", lost)
}

// recordedEvent returns the recorded event of the present incarnation.
func (l *rollback) recordedEvent() (value string) {
	l.term.View(func(v *state.View) { value = v.LastReport(events.Incarnation) })
	return value
}

func describeLostChanges(id lcfs.ServerID, lost *events.Lost) string {
	return fmt.Sprintf("%s lacks changes that were made until %s, and waits whether another master has them", id,
		lost.Until.Format(time.DateTime))
}

// Lost implements report.Rollback.
func (l *rollback) Lost() *events.Lost { return l.lost.Load() }

// Reasons implements report.Rollback.
func (l *rollback) Reasons() (out []status.Reason) {
	if lost := l.lost.Load(); lost != nil && l.term.Now().Sub(l.term.Began) < returnWait && !l.m.cfg.Private {
		return []status.Reason{{Health: status.Degraded, Server: l.term.ID, What: describeLostChanges(l.term.ID, lost),
			Remedy: "wait some seconds"}}
	}
	out = append(l.describePredecessor(), l.refused.Load().listReasons()...)
	if lost := events.ParseLost(l.recordedEvent()); lost != nil && time.Since(lost.Told) < remindFor {
		out = append(out, status.Reason{Health: status.Healthy, What: lost.String(),
			Remedy: "see 'The masters have gone back' in docs/12-repair.md"})
	}
	return append(out, describeKeyringRefusal(l.mounts.Of(lcfs.FirstVolume).RefusingKeyring())...)
}

// describeKeyringRefusal makes the reason for the mounts that refuse the masters' keyring. It names
// them, because the masters cannot check their claim.
func describeKeyringRefusal(places []string) []status.Reason {
	const named = 3
	if len(places) == 0 {
		return nil
	}
	who := strings.Join(places[:min(len(places), named)], ", ")
	if len(places) > named {
		who += fmt.Sprintf(" and %d more", len(places)-named)
	}
	return []status.Reason{{Health: status.Degraded,
		What:   "the masters' keyring is older than that of " + who + ": files may be unreadable, and removed members may be back",
		Remedy: "see 'The masters have an old keyring' in docs/12-repair.md"}}
}

// beginIncarnation handles a chunkserver that has obeyed a leader whom these masters do not know.
// That happens if the masters were restored twice from one backup, or from an old copy of their
// directory. The cluster then begins an incarnation that is newer than that leader's. This ends all
// sessions, so the chunkserver must prove that the leader existed.
func (l *leader) beginIncarnation(incarnation uint32, term uint64, proof []byte) error {
	var began uint64
	l.term.View(func(v *state.View) { began = v.IncarnationTerm() })
	if have := uint32(l.term.Cluster().Incarnation); incarnation < have || incarnation == have && began <= term &&
		term <= l.term.Number {
		return nil
	}
	if want := l.term.Secrets().LeaderProof(incarnation, term); !hmac.Equal(proof, want[:]) {
		return lcfs.Errorf("attach chunkserver", lcfs.Unauthenticated,
			"the chunkserver claims without proof to have obeyed a later leader, of incarnation %d and term %d", incarnation, term).
			WithRemedy("stop the chunkserver, delete the file 'fence' on its disks, and start it again")
	}
	l.log.Warn("a chunkserver has obeyed later masters: this cluster begins a new incarnation", "incarnation",
		incarnation+1)
	return l.beginNextIncarnation(incarnation)
}

// beginNextIncarnation begins the incarnation that follows after, and ends all sessions.
func (l *leader) beginNextIncarnation(after uint32) error {
	var over []state.Session
	l.term.View(func(v *state.View) { over = v.Sessions() })
	if _, err := l.term.Propose(&state.BeginIncarnation{Incarnation: uint16(after) + 1,
		Term: l.term.Number}); lcfs.KindOf(err) == lcfs.Exist {
		return nil // another server has caused the same change meanwhile
	} else if err != nil {
		return err
	}
	l.term.ReadCluster()
	l.servers.CompareAnew()
	for _, s := range over {
		l.mounts.ForgetSession(&s)
	}
	return nil
}
