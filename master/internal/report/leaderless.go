package report

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"lcfs/internal/status"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/lookup"
)

// WithoutLeader returns the condition of the cluster as a master sees it that cannot ask a leader.
// The lists of servers and the number of chunks come from that master's state. The conditions of
// chunkservers and replicas are unknown, as only a leader hears from chunkservers.
func WithoutLeader(ctx context.Context, self *local.Master) *status.Cluster {
	s := status.New()
	s.Leaderless = &status.Leaderless{Master: self.ID}
	if since := self.LastLed(); !since.IsZero() {
		s.Leaderless.Since = &since
	}
	var rows []state.Server
	self.State.View(func(v *state.View) {
		rows = v.Servers()
		if c, ok := v.Cluster(); ok {
			n := v.CountChunks()
			s.Chunks = countChunks(&n, c.Settings.Replicas)
		}
	})
	s.Masters, s.Chunkservers = self.ProbeMasters(ctx, "", rows), chunkservers.Describe(rows, nil, "")
	s.Masters = self.AskVersions(ctx, s.Masters)
	self.NameServers(s, nil)
	s.Chunks.Forget()
	for i := range s.Chunkservers {
		if c := &s.Chunkservers[i]; c.State != status.Left {
			c.State = status.Unknown
		}
	}
	s.PlanUpgrade(status.Installation{})
	leader, _, _ := self.Node.Leader()
	for i := range s.Masters {
		if m := &s.Masters[i]; m.ID == leader && m.ID != self.ID && m.Unreachable {
			// its heartbeats arrive; the level is the one that the leader itself gives this case
			m.Leader, s.Health = true, status.AtRisk
			s.Reasons = []status.Reason{describeUnreachableMaster(m, s.Health, string(self.ID))}
			return s
		}
	}
	absent := describeAbsentMasters(s.Masters, self.ID)
	s.Health, s.Reasons = status.Unavailable, slices.Concat([]status.Reason{whyNoLeader(self, s.Masters)}, absent,
		checkLookups(s, self.ID))
	return s
}

// describeAbsentMasters has a reason for each voter to which no connection can be made.
func describeAbsentMasters(all []status.Master, self lcfs.ServerID) (out []status.Reason) {
	for _, m := range all {
		switch {
		case m.Restored:
			out = append(out, describeRestoredMaster(&m))
		case m.Alive || !m.Votes:
		case m.ID == self:
			out = append(out, describeUnreachableMaster(&m, status.Unavailable, "other masters"))
		case m.Unreachable:
			out = append(out, describeUnreachableMaster(&m, status.Unavailable, string(self)))
		case m.Stalled:
			out = append(out, newReason(m.ID, status.Unavailable,
				fmt.Sprintf("%s does not answer at %s, although the port is open", m.ID, m.Addr), adviseForStalled(&m)))
		default:
			out = append(out, newReason(m.ID, status.Unavailable, fmt.Sprintf("%s does not answer at %s", m.ID, m.Addr),
				"start it; if it runs, "+adviseOpeningPort(&m)))
		}
	}
	return out
}

func whyNoLeader(self *local.Master, all []status.Master) status.Reason {
	if refusal := self.Refusal(); refusal != "" {
		return newReason(self.ID, status.Unavailable,
			fmt.Sprintf("%s knows no leader, as another master refuses it (%s)", self.ID, refusal),
			"run 'lcfs status' on another machine: the cluster may work. If this machine was removed, 'lcfs cluster leave' "+
				"lets it start over; for this master alone, see 'Replace one server' in docs/12-repair.md")
	}
	if holder, yes := self.Node.LacksEntries(); yes {
		return newReason("", status.Unavailable, fmt.Sprintf("no master leads, as %s has come back without changes that %s has",
			self.ID, cmp.Or(holder, "another one")),
			"start the master that has the changes; if it is gone for good, see 'Masters differ' in docs/12-repair.md")
	}
	if self.Node.Standing() == consensus.Differs {
		return newReason("", status.Unavailable, "no master leads, as they differ: no state is that of more than half of them",
			"start the masters that are dead: they decide. If all run, see 'Masters differ' in docs/12-repair.md")
	}
	remedy := "wait some seconds for the election; if it brings no leader, see the logs of the masters"
	isSilent := func(m status.Master) bool { return m.Votes && !m.Alive && !m.Unreachable }
	lacksAddress := slices.IndexFunc(all, func(m status.Master) bool {
		t := lookup.FindTrouble(m.Addr)
		return m.Votes && t.What != "" && !t.HasAddress
	})
	switch {
	case lacksAddress >= 0:
		remedy = adviseIfUnreached(all[lacksAddress].Addr, remedy) + ", and start the masters that do not run"
	case self.HasMoved() && slices.ContainsFunc(all, isSilent):
		remedy = fmt.Sprintf("this master has the new address %s, and more than half of all masters have to run and find "+
			"each other; %s", self.Addr, local.AdviceIfMoved)
	case slices.ContainsFunc(all, isSilent):
		remedy = "start the masters that do not answer: more than half of all have to run. If they run, this machine is " +
			"cut off: run 'lcfs status' on theirs. If they are gone for good, see docs/12-repair.md"
	case slices.ContainsFunc(all, func(m status.Master) bool { return m.Votes && m.Unreachable }):
		remedy = "open the ports of the masters: more than half of them have to reach one another"
	}
	return newReason("", status.Unavailable, "no master leads", remedy)
}
