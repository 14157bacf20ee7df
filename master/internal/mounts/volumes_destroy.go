package mounts

import (
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const findDestroyedEvery = 500 * time.Millisecond

// freeDestroyedVolumes ends the sessions of destroyed volumes and deletes their rows, until the
// term ends. The volumes take turns, so that a large one keeps no session of another alive.
func (vs *Volumes) freeDestroyedVolumes() {
	for pause := findDestroyedEvery; vs.term.Pause(pause); {
		var rows []state.Volume
		vs.term.View(func(v *state.View) { rows = v.Volumes() })
		pause = findDestroyedEvery
		for _, row := range slices.DeleteFunc(rows, func(row state.Volume) bool { return !row.Destroyed }) {
			began := time.Now()
			vs.removeMounts(row.Number)
			err := vs.forgetSuspension(row.Number)
			if err == nil {
				_, err = vs.term.Propose(&state.FreeVolume{Number: row.Number})
			}
			if err != nil {
				vs.term.Log.Warn("the rows of a destroyed volume are not freed yet", "volume", row.Name, "err", err)
				continue
			}
			vs.term.Wake()
			pause = time.Since(began) // other commands get half of the log's time
		}
	}
}

// removeMounts ends the sessions of a destroyed volume, and drops its Mounts.
func (vs *Volumes) removeMounts(n lcfs.VolumeNumber) {
	all := vs.find(n)
	if all == nil {
		return
	}
	for _, s := range vs.readSessions() {
		if s.Volume() == n {
			all.End(s.SID, "its volume is destroyed")
		}
	}
	vs.mu.Lock()
	defer vs.mu.Unlock()
	all.addTallyTo(&vs.former)
	delete(vs.byNumber, n)
}
