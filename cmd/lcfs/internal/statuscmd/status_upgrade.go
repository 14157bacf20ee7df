package statuscmd

import (
	"fmt"
	"io"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/pkg/version"
)

// maxRestarts is the number of commands that the text lists. The JSON has all.
const maxRestarts = 10

// printUpgrade prints the restarts that remain, with their commands.
func (s *statusReport) printUpgrade(w io.Writer) {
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
