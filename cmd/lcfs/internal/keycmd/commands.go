package keycmd

import "github.com/spf13/cobra"

// Commands returns the commands for the volume's keys.
func Commands() []*cobra.Command {
	return []*cobra.Command{keyCommand(), formatCommand()}
}
