package projectcmd

import "github.com/spf13/cobra"

// Commands returns the commands for projects.
func Commands() []*cobra.Command {
	return []*cobra.Command{projectCommand(), csiCommand()}
}
