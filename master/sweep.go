package master

import (
	"time"

	"lcfs/master/internal/state"
)

const sweepEvery = 250 * time.Millisecond

// runSweeps drives the changes that concern too many rows for one command, until the term ends.
// After each step it leaves the log to other commands for as long as the step took.
func (l *leader) runSweeps() {
	l.repeatStep(&state.Sweep{}, (*state.View).NeedsSweep)
}

// countMetadata is like runSweeps, for the metadata that projects had before an upgrade.
func (l *leader) countMetadata() {
	l.repeatStep(&state.CountMetadata{}, (*state.View).NeedsMetadataCount)
}

func (l *leader) repeatStep(step state.Command, hasWork func(*state.View) bool) {
	due := func() (yes bool) {
		l.term.View(func(v *state.View) { yes = hasWork(v) })
		return yes && !l.term.Over()
	}
	for l.term.Pause(sweepEvery) {
		if !due() {
			continue
		}
		for due() {
			began := time.Now()
			if _, err := l.term.Propose(step); err != nil {
				l.log.Warn("a sweep of the state failed", "err", err)
				break
			}
			time.Sleep(time.Since(began))
		}
		l.term.Wake()
	}
}
