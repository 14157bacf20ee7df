package master

import (
	"time"

	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
)

const sweepEvery = 250 * time.Millisecond

// sweep drives the changes that concern too many rows for one command, until the term ends. After
// each step it leaves the log to other commands for as long as the step took.
func (l *leader) sweep() {
	due := func() (yes bool) {
		l.term.View(func(v *state.View) { yes = state.Sweeping(v) })
		return yes && !l.term.Over()
	}
	for wait := sweepEvery; ; {
		select {
		case <-l.term.Done():
			return
		case <-time.After(wait):
		}
		wait = sweepEvery
		if !due() {
			continue
		}
		if !l.term.ClusterAtLeast(state.Release2) { // an older master may stay for long
			wait = local.AskTimeout
			continue
		}
		for due() {
			began := time.Now()
			if _, err := l.term.Propose(&state.Sweep{}); err != nil {
				l.log.Warn("the sweep of the chunks failed", "err", err)
				break
			}
			time.Sleep(time.Since(began))
		}
		l.term.Wake()
	}
}
