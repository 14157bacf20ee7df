package statuscmd

import (
	"fmt"
	"io"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/internal/version"
)

// maxRestarts is the number of commands that the text lists. The JSON has all.
const maxRestarts = 10

// addInstallation plans the upgrade again, since the masters do not know a version that is
// installed but runs nowhere yet.
func (s *statusReport) addInstallation(here status.Installation) {
	author := s.Leader()
	if s.Leaderless != nil {
		author = s.Leaderless.Master
	}
	for i := range s.Masters {
		if m := &s.Masters[i]; m.ID == author && m.Version == "" { // from 0.4 on, a master knows its own
			m.Version, s.oldAuthor = version.Unreported, m.Name()
		}
	}
	if here.Command != "" { // one process has all roles, so nothing is left to find out
		s.oldAuthor = ""
	}
	s.PlanUpgrade(here)
}

// printUpgrade prints the restarts that remain, with their commands.
func (s *statusReport) printUpgrade(w io.Writer) {
	if s.oldAuthor != "" {
		fmt.Fprintf(w, "versions: %s runs lcfs %s, and cannot tell which other servers and mounts need a restart; "+
			"restart that master last, and skip the servers that you have upgraded already\n",
			cli.Escape(s.oldAuthor), version.Unreported)
	}
	u := s.Upgrade
	if u == nil {
		return
	}
	fmt.Fprintf(w, "upgrade: %s has lcfs %s; install it, and run these commands one at a time",
		cli.Escape(u.Source), cli.Escape(version.Shorten(u.Version)))
	if s.Health != status.Healthy { // a restart is one more failure
		fmt.Fprint(w, ", once the cluster is healthy")
	} else if s.Chunks.Raised > 0 {
		fmt.Fprint(w, ", once no further replicas are due")
	}
	fmt.Fprintln(w, ":")
	for _, r := range u.Restarts[:min(len(u.Restarts), maxRestarts)] {
		where := "on " + r.Host
		if r.Host == "" {
			where = "for " + strings.Join(r.Names, ", ")
		}
		fmt.Fprintf(w, "  %s: %s\n", cli.Escape(where), cli.EscapeMessage(r.Command))
	}
	if more := len(u.Restarts) - maxRestarts; more > 0 {
		fmt.Fprintf(w, "  and %d more, which 'lcfs status --json' lists\n", more)
	}
}

// describeBuild returns the version of a server or mount for its row.
func describeBuild(b status.Build) string {
	switch {
	case b.Version == "":
		return ""
	case b.NeedsRestart:
		return "lcfs " + b.ShortVersion() + ", needs a restart"
	}
	return "lcfs " + b.ShortVersion()
}
