package target

import (
	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/internal/when"
)

// CheckWhen warns if w means a time although a snapshot of the mount has this name. It returns the
// snapshots, or false if w is no time or the mount does not list them.
func CheckWhen(cmd *cobra.Command, p *daemon.Client, q daemon.Request, w when.When) ([]when.Snapshot, bool) {
	if w.Time.IsZero() {
		return nil, false
	}
	all, err := p.ListSnapshots(cmd.Context(), q)
	WarnOfName(cmd, w, all)
	return all, err == nil
}

// WarnOfName warns if w means a time although one of the snapshots has this name.
func WarnOfName(cmd *cobra.Command, w when.When, all []when.Snapshot) {
	if text := w.Warning(all, cli.QuoteForShell); text != "" {
		cmd.PrintErrln("lcfs: warning: " + text)
	}
}

// QuoteSnapshot returns a word of the shell that means the snapshot with this name.
func QuoteSnapshot(name string) string { return cli.QuoteForShell(when.Spell(name)) }
