package admincmd

import (
	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/target"
)

// Commands returns the commands that ask a master.
func Commands() []*cobra.Command {
	return []*cobra.Command{eventsCommand(), dashboardCommand(), setCommand(), scrubCommand(), compactCommand(),
		drainCommand(), serverCommand(), snapshotCommand(), tokenCommand(), authorityCommand(), notifyCommand()}
}

// declareClientFlags declares the flags of the commands that also work on clients.
func declareClientFlags(cmd *cobra.Command, a *target.Master, asJSON *bool) {
	a.DeclareClientFlags(cmd)
	cmd.Flags().BoolVar(asJSON, "json", false, "print JSON")
}
