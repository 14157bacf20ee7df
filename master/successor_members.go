package master

import (
	"fmt"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// recordSuccession makes a restored master the successor of the earlier ones. It comes after a
// chunkserver has accepted the master, and before the first order with a log position, which then
// names the succession.
func (l *leader) recordSuccession() error {
	if err := l.refuseBesidePredecessor(); err != nil { // the chunkserver may have taken long to answer
		return err
	}
	own := l.term.Lineage()
	if !own.AwaitsSuccession() {
		return nil
	}
	if _, err := l.term.Propose(own.RecordSuccession()); err != nil {
		return err
	}
	l.term.ReadCluster()
	l.log.Info("the restored masters have a chunkserver, and replace the earlier ones")
	return nil
}

// recordPredecessor stores that the old masters have had a leader beside this restored one. After a
// failure, the next question to the other masters repeats it.
func (l *leader) recordPredecessor() {
	var stored state.Predecessor
	l.term.View(func(v *state.View) { stored = v.Predecessor() })
	heard := l.m.self.Predecessor()
	if !heard.HasLeader || heard == stored {
		return
	}
	if _, err := l.term.Propose(l.term.Lineage().RecordPredecessor(heard)); err != nil {
		l.log.Warn("the old masters work, and this master cannot record that", "err", err)
		return
	}
	l.log.Warn("the old masters work: this restored master takes no chunkserver", "master", heard.Addr)
}

// describePredecessor returns a reason if this master is restored, and the old masters work or have
// worked beside it.
func (l *leader) describePredecessor() []status.Reason {
	p := l.m.self.Predecessor()
	if p.Addr == "" {
		return nil
	}
	refuses, why := "takes no chunkserver", "still work"
	if p.SharesAddr {
		refuses = "serves nothing"
	}
	remedy := "wait until they have had no leader for 15 s; if they keep working, stop this master"
	if p.HasLeader {
		why = "have worked since the restore"
		remedy = "stop this master; to lose all changes since the backup instead, stop all masters and restore again"
	}
	return []status.Reason{{Health: status.Unavailable, Server: l.term.ID,
		What:   fmt.Sprintf("the restored %s %s, as the old masters %s, one of them at %s", l.term.ID, refuses, why, p.Addr),
		Remedy: remedy + ": see 'The old masters still work' in docs/12-repair.md"}}
}

// refuseBesidePredecessor refuses a member because the old masters work. Kind Unavailable, so that
// the member goes on searching.
func (l *leader) refuseBesidePredecessor() error {
	if reasons := l.describePredecessor(); len(reasons) > 0 {
		return lcfs.Errorf("find leader", lcfs.Unavailable, "%s", reasons[0].What)
	}
	return nil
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
			formatTime(p.Succeeded)),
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
