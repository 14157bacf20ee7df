package snapshots

import (
	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// The operator, the schedule and the first volume share state.MaxSnapshots. Manual and scheduled
// snapshots each get half of it. The schedule leaves room for temporary snapshots, and for those
// that are still being freed.
const (
	maxAsked     = state.MaxSnapshots / 2
	maxScheduled = state.MaxSnapshots/2 - 50
	maxTemporary = 32
	maxOfSession = 8 // temporary snapshots of one session

	operatorPlaces = 10 // the last places of maxAsked, which no client gets

	// maxWithProtected limits the scheduled snapshots together with those that only "protect"
	// keeps. Some of these fit beside the largest schedule.
	maxWithProtected = maxScheduled + 8
)

// A limit bounds the snapshots of one kind. It includes those that are still being freed, so that
// they can never take the place of another kind.
type limit struct {
	kind   string
	counts func(*state.Snapshot) bool
	// the most of the first volume and the operator, of one further volume, and of all further ones
	first, further, allFurther int
}

var (
	manualLimit = limit{kind: "snapshots that stay until they are deleted", counts: (*state.Snapshot).IsManual,
		first: maxAsked, further: 32, allFurther: state.MaxFurtherSnapshots * 4 / 5}
	clientLimit = limit{kind: manualLimit.kind, counts: manualLimit.counts, first: manualLimit.first - operatorPlaces,
		further: manualLimit.further, allFurther: manualLimit.allFurther}
	temporaryLimit = limit{kind: "temporary snapshots", counts: (*state.Snapshot).IsTemporary,
		first: maxTemporary, further: 16, allFurther: state.MaxFurtherSnapshots / 5}
	cleanUpLimit = limit{kind: "snapshots of clean-ups", counts: func(s *state.Snapshot) bool { return s.CleanUp },
		first: state.MaxCleanUps / 5, further: state.MaxCleanUps / 10, allFurther: state.MaxCleanUps * 4 / 5}
)

// check returns an error of Kind Limit unless there is room for another snapshot with a scope.
func (l *limit) check(op string, all []state.Snapshot, scope state.Scope) *lcfs.Error {
	own, further := 0, 0
	for i, s := range all {
		if !l.counts(&all[i]) {
			continue
		}
		if s.Scope.Owner() == scope.Owner() {
			own++
		}
		if s.Scope.IsFurther() {
			further++
		}
	}
	switch {
	case own >= l.first || scope.IsFurther() && own >= l.further:
		return lcfs.Errorf(op, lcfs.Limit, "there are already %d %s", own, l.kind)
	case scope.IsFurther() && further >= l.allFurther:
		return lcfs.Errorf(op, lcfs.Limit, "the cluster's volumes together already have %d %s", further, l.kind)
	}
	return nil
}

// checkBytes returns an error of Kind Limit if snapshots hold more of a further volume than its
// limit allows. All but the recent snapshots count, because the newest one is charged with the
// bytes of the others.
func (m *Manager) checkBytes(op string, scope state.Scope) (err error) {
	m.Term.View(func(v *state.View) {
		row, further := v.Volume(scope.Owner())
		if !further {
			return
		}
		if used, most := v.SnapshotBytesByVolume()[row.Number], v.SnapshotLimit(row); most > 0 && used > most {
			err = lcfs.Errorf(op, lcfs.Limit, "snapshots hold %s of the volume %s, and its limit for them is %s",
				status.Size(uint64(used)), row.Name, status.Size(uint64(most))).
				WithRemedy("ask the operator to delete snapshots or to raise the limit; 'lcfs status' names the commands")
		}
	})
	return err
}
