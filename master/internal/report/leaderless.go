package report

import (
	"cmp"
	"context"
	"fmt"

	"lcfs/internal/status"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
)

// WithoutLeader returns the condition of the cluster as a master sees it that knows no leader. The
// facts about chunkservers and chunks come from that master's state.
func WithoutLeader(ctx context.Context, self *local.Master) *status.Cluster {
	s := status.New()
	s.Health, s.Reasons = status.Unavailable, []status.Reason{whyNoLeader(self)}
	var rows []state.Server
	self.State.View(func(v *state.View) {
		rows = v.Servers()
		if c, ok := v.Cluster(); ok {
			n := v.Counters()
			s.Chunks = countChunks(&n, c.Settings.Replicas)
		}
	})
	s.Masters, s.Chunkservers = self.ProbeMasters(ctx, "", rows), chunkservers.Describe(rows, nil, "")
	self.NameServers(s, nil)
	return s
}

func whyNoLeader(self *local.Master) status.Reason {
	if holder, yes := self.Node.LacksEntries(); yes {
		return about("", status.Unavailable, fmt.Sprintf("no master leads, as %s has come back without changes that %s has",
			self.ID, cmp.Or(holder, "another one")),
			"start the master that has the changes; if it is gone for good, see 'Masters differ' in docs/TROUBLE.md")
	}
	if self.Node.Standing() == consensus.Differs {
		return about("", status.Unavailable, "no master leads, as they differ: no state is that of more than half of them",
			"start the masters that are dead: they decide. If all run, see 'Masters differ' in docs/TROUBLE.md")
	}
	return about("", status.Unavailable, "no master leads",
		"start the masters that are dead: more than half of them have to run")
}
