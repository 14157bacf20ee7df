package filecmd

import "github.com/spf13/cobra"

// Commands returns the commands for files in a mount.
func Commands() []*cobra.Command {
	return []*cobra.Command{cloneCommand(), restoreFilesCommand(), undoCommand(), cleanUpCommand(),
		infoCommand(), verifyCommand(), syncCommand(),
		warmCommand(), cacheCommand(), logCommand()}
}
