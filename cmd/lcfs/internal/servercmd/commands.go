package servercmd

import "github.com/spf13/cobra"

// Commands returns the commands that set up, run, back up and restore servers. newRoot makes
// another tree of all commands.
func Commands(newRoot func() *cobra.Command) []*cobra.Command {
	return []*cobra.Command{clusterCommand(newRoot), masterCommand(), chunkserverCommand(), backupCommand(),
		restoreCommand()}
}
