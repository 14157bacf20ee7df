package master

import (
	"fmt"

	"lcfs/internal/units"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state"
)

// lateChanges are the commits that replaced masters have confirmed since the restore.
type lateChanges struct {
	count        int
	first, last  int64 // Unix nanoseconds
	isIncomplete bool  // the log does not reach back to the restore
}

// countLateChanges reads the whole log, as the clock of one leader may have been behind. It also
// counts entries that are not applied: after a restart, a master does not know how many of them
// the leader has confirmed. So the count may be too high, by the commits that were refused or
// under way.
func countLateChanges(node *consensus.Node, restored int64) (c lateChanges) {
	first, last := node.LogBounds()
	c.isIncomplete = first != 1
	for index := first; index <= last; index++ {
		command, _ := node.ReadCommand(index)
		switch at := state.EntryTime(command); {
		case command == nil:
		case at < restored:
			c.isIncomplete = false
		case !state.IsCommit(command):
		case c.count == 0:
			c.count, c.first, c.last = 1, at, at
		default:
			c.count, c.first, c.last = c.count+1, min(c.first, at), max(c.last, at)
		}
	}
	return c
}

// describe returns a sentence without its subject, the master. It returns "" if there is certainly
// no change.
func (c lateChanges) describe() string {
	count := units.Count(c.count, "change")
	switch {
	case c.count == 0 && c.isIncomplete:
		return "may have confirmed changes of files since the restore, which its successor lacks"
	case c.count == 0:
		return ""
	case c.isIncomplete:
		count = "at least " + count
	}
	return fmt.Sprintf("has confirmed %s of files since the restore, from %s to %s, which its successor lacks",
		count, formatTime(c.first), formatTime(c.last))
}
