package cli

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Causes of usage errors, for which package hint finds a better remedy.
var (
	ErrArgumentCount  = errors.New("wrong number of arguments")
	ErrUnknownCommand = errors.New("unknown command")
)

// ExactArgs returns a check that there are n arguments.
func ExactArgs(n int, what string) cobra.PositionalArgs { return ArgsBetween(n, n, what) }

// ArgsBetween returns a check of the number of arguments, which also refuses an empty argument.
// what describes the arguments for the error.
func ArgsBetween(least, most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return wrapUsageError(cmd, ErrArgumentCount, "expected %s", what)
		}
		if slices.Contains(args, "") {
			// probably an unset shell variable, which must not mean the working directory
			return UsageError(cmd, "expected %s, and got an empty one", what)
		}
		return nil
	}
}

// NewGroup returns a command that only holds subcommands.
func NewGroup(name, short string) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return &Failure{What: "unknown command", Status: ExitUsage, Cause: ErrUnknownCommand,
					Why:    strings.TrimPrefix(cmd.CommandPath()+" "+args[0], "lcfs "),
					Remedy: "there is no command of that name, see '" + cmd.CommandPath() + " --help'"}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.Flags().SetInterspersed(false) // the options behind an unknown command are not the group's
	return cmd
}

// CompleteDir makes the shell complete an argument with the names of directories.
var CompleteDir = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
