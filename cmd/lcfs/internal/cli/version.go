package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"lcfs/pkg/version"
)

// SetVersion passes on the version that the linker has given to package main, or "". Call it first.
func SetVersion(stamp string) { version.Stamp = stamp }

// Version returns the version of this program, as one word.
func Version() string { return version.Current() }

// VersionCommand returns 'lcfs version'. Scripts take the second word of its output.
func VersionCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "version", Short: "Print the version", Args: ExactArgs(0, "no arguments"),
		Long: `Prints the release of this program, with the time and name of its commit. 'lcfs status' shows the versions that
servers and mounts run.`,
		Example: "  lcfs version\n  lcfs version --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			facts := struct {
				Version string `json:"version"`
				version.Parts
			}{Version(), version.Parse(Version())}
			if asJSON {
				facts.Release = version.Release // also with a stamp of another form
				return PrintJSON(cmd.OutOrStdout(), facts)
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "lcfs", facts.Version)
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
