package statuscmd

import (
	"fmt"
	"io"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
)

// printHeadline prints the health with its reason, a line for each problem, and the replicas of the
// chunks. The replicas stand in the first line if nothing is wrong.
func (s *statusReport) printHeadline(w io.Writer) {
	why, chunks := s.Headline(), s.describeChunks()
	if s.Chunks.Unknown {
		chunks = s.describeUnknownChunks()
	}
	if why == "" {
		fmt.Fprintf(w, "%s: %s\n", s.Health, chunks)
	} else {
		fmt.Fprintf(w, "%s: %s\n", s.Health, cli.Escape(why))
	}
	for _, r := range s.Reasons {
		fmt.Fprintf(w, "- %s: %s\n", cli.Escape(r.What), cli.Escape(r.Remedy))
	}
	if why != "" {
		fmt.Fprintln(w, chunks)
	}
}

// describeUnknownChunks says why the replicas cannot be counted.
func (s *statusReport) describeUnknownChunks() string {
	if s.OnlyVolume != "" {
		return "the cluster of volume " + cli.Escape(s.OnlyVolume) + "; its operator sees the details"
	}
	l := s.Leaderless
	if l == nil {
		return "the replicas of chunks are not known until all chunkservers have reported"
	}
	text := "the state of chunkservers, replicas and mounts is not known: " + cli.Escape(string(l.Master))
	switch {
	case l.IsReplaced:
		return text + " serves no more"
	case s.Leader() != "":
		return text + " cannot ask the leader"
	case l.Since == nil:
		return text + " has had no leader since it started"
	}
	return text + " has had no leader since " + l.Since.Local().Format(time.DateTime)
}

// describeMaster returns the state of a master for its row.
func (s *statusReport) describeMaster(m *status.Master) string {
	switch {
	case m.Leader && !m.Alive:
		return "leads, but the others cannot connect to it"
	case m.Leader:
		return "leads"
	case m.Restored:
		return "restored from a backup"
	case m.Unreachable:
		return "unreachable"
	case m.Stalled:
		return "stalled"
	case !m.Alive && s.Leaderless != nil: // this machine may be the one that is cut off
		return "no answer"
	case !m.Alive:
		return "dead"
	case m.AwaitsThird:
		return "votes once a third master is there"
	case !m.Votes:
		return "does not vote yet"
	}
	return "alive"
}
