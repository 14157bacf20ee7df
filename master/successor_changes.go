package master

import (
	"fmt"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state"
	"lcfs/pkg/units"
)

// lateChanges are the commits of replaced masters that the backup of their successor lacks.
type lateChanges struct {
	count        int
	first, last  int64 // Unix nanoseconds
	isIncomplete bool  // the log does not reach back to the backup, or its index is unknown
}

// countLateChanges also counts entries that are not applied: after a restart, a master does not
// know how many of them the leader has confirmed. So the count may be too high, by the commits that
// were refused or under way.
func countLateChanges(node *consensus.Node, backupIndex uint64) (c lateChanges) {
	if backupIndex == 0 {
		return lateChanges{isIncomplete: true}
	}
	_, isKnown := node.ReadCommand(backupIndex + 1)
	c.isIncomplete = !isKnown
	first, last := node.LogBounds()
	for index := max(first, backupIndex+1); index <= last; index++ {
		command, _ := node.ReadCommand(index)
		switch at := state.EntryTime(command); {
		case command == nil || !state.IsCommit(command):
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
		return "may have confirmed changes of files that its successor lacks"
	case c.count == 0:
		return ""
	case c.isIncomplete:
		count = "at least " + count
	}
	return fmt.Sprintf("has confirmed %s of files that its successor lacks, from %s to %s",
		count, formatTime(c.first), formatTime(c.last))
}
