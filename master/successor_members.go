package master

import (
	"fmt"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// recordSuccession makes a restored master the successor of the earlier ones. It comes before a
// chunkserver gets its first order, whose log position then names the succession.
func (l *leader) recordSuccession() error {
	own := l.term.Lineage()
	if own.Succeeded == own.Restored || !l.term.ClusterReaches(state.WithSnapshots) {
		return nil
	}
	if _, err := l.term.Propose(own.RecordSuccession()); err != nil {
		return err
	}
	l.term.ReadCluster()
	l.log.Info("the restored masters have a chunkserver, and replace the earlier ones")
	return nil
}

// describePredecessor returns a reason if this master is restored, and the old masters still work.
func (l *leader) describePredecessor() []status.Reason {
	addr := *l.m.succession.predecessor.Load()
	if addr == "" {
		return nil
	}
	return []status.Reason{{Health: status.Unavailable, Server: l.term.ID,
		What: fmt.Sprintf("the restored %s serves nothing, as the old masters still work, one of them at %s", l.term.ID, addr),
		Remedy: "stop this master, and see 'Replace one server' in docs/12-repair.md; " +
			"to lose all changes since the backup instead, stop the old masters"}}
}

// refuseOtherSidesMember refuses a mount or chunkserver that belongs to the masters before or after
// these. Kind Unavailable, so that the member goes on searching.
func (l *rollback) refuseOtherSidesMember(p *wire.LogPosition) error {
	if reasons := l.describePredecessor(); len(reasons) > 0 {
		return lcfs.Errorf("find leader", lcfs.Unavailable, "%s", reasons[0].What)
	}
	return l.refuseSuccessorsMember(p)
}

// refuseSuccessorsMember refuses a mount or chunkserver that has worked with a successor of these
// masters. A new incarnation would take that member away from the successor: a chunkserver would
// put the successor's chunks into quarantine, and a mount would write here. A local volume has
// no second side: its owner has put the old directory back.
func (l *rollback) refuseSuccessorsMember(p *wire.LogPosition) error {
	if l.m.cfg.Private || !l.term.ProvesSuccessor(p) {
		return nil
	}
	reason := &status.Reason{Health: status.AtRisk,
		What: fmt.Sprintf("masters that were restored on %s have replaced these, and get no change that is made here",
			formatRestoreTime(p.Succeeded)),
		Remedy: "stop these masters, and see 'The main site comes back' in docs/reference/second-site.md; " +
			"if the restored masters are gone for good, see 'Undo a take-over' in docs/reference/second-site.md"}
	if l.refused.Swap(&refusal{reason, time.Now()}) == nil {
		l.log.Error(reason.What + "; " + reason.Remedy)
	}
	return lcfs.Errorf("compare with the masters' log", lcfs.Unavailable, "%s", reason.What)
}

// refusal is the last result of refuseSuccessorsMember.
type refusal struct {
	reason *status.Reason
	at     time.Time
}

// listReasons returns the reason as long as the member repeats its attempt. r may be nil.
func (r *refusal) listReasons() []status.Reason {
	if r == nil || time.Since(r.at) > time.Minute {
		return nil
	}
	return []status.Reason{*r.reason}
}
