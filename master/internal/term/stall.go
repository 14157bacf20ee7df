package term

import (
	"time"

	"lcfs/pkg/wait"
)

// WatchStalls looks for stalls of this process until the term ends. The members seem silent after a
// stall, until the leader has read their messages. A rest of the loops counts as a stall.
func (t *Term) WatchStalls() { t.stalls.Run(t.ctx) }

// LastStall returns the last stall of this term, or the zero Stall.
func (t *Term) LastStall() wait.Stall { return t.stalls.LastStall() }

// RunningClock reads a clock that stops during stalls. It measures how long the leader has waited
// for a member, and its times can only be compared with one another.
func (t *Term) RunningClock() time.Time { return t.stalls.Now() }
