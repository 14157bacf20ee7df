package complete

import (
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/settings"
)

const patience = 2 * time.Second

// arguments has the completion of each command's arguments.
var arguments = map[string]cobra.CompletionFunc{
	"drain":             limitToFirst(offerNames(listServers)),
	"server drain":      limitToFirst(offerNames(listServers)),
	"server remove":     limitToFirst(offerNames(listServersAndClients)),
	"cluster remove":    limitToFirst(offerNames(listMachines)),
	"key remove":        offerNames(listLabels),
	"key rename":        limitToFirst(offerNames(listLabels)),
	"offsite add":       limitToFirst(completeDestination),
	"offsite remove":    limitToFirst(completeDestination),
	"offsite run":       limitToFirst(completeDestination),
	"offsite list":      limitToFirst(completeDestination),
	"offsite check":     limitToFirst(completeDestination),
	"offsite fetch":     limitToFirst(completeDestination),
	"snapshot create":   cobra.NoFileCompletions,
	"snapshot delete":   offerNames(listSnapshots),
	"snapshot diff":     completeDiff,
	"snapshot schedule": completeAssignment,
	"set":               completeAssignment,
	"volume create":     cobra.NoFileCompletions,
	"volume set":        limitToFirst(offerNames(listClusterVolumes)),
	"volume destroy":    limitToFirst(offerNames(listClusterVolumes)),
	"mount":             cli.CompleteDir,
	"umount":            limitToFirst(offerNames(listMountPoints)),
	"status":            limitToFirst(offerNames(listMountPoints)),
}

// options has the completion of each option's value, in all commands that have the option.
var options = map[string]cobra.CompletionFunc{
	"mount": offerNames(listMountPoints), "from": offerNames(listMoments),
	"role": offerWords("master chunkserver client"), "roles": offerWords("master chunkserver client"),
	"snapshots": offerWords("on off"), "projects": offerWords("true own false"), "only": offerWords("controller node"),
	"data-dir": cli.CompleteDir, "state-dir": cli.CompleteDir, "master-dir": cli.CompleteDir,
	"disk": cli.CompleteDir, "fast-disk": cli.CompleteDir, "keys-from": cli.CompleteDir, "cache-dir": cli.CompleteDir,
	"all-of": offerNames(listClusterVolumes),
}

// Install gives cmd and all commands below it their completions.
func Install(cmd *cobra.Command) {
	name := cli.NameOf(cmd)
	if f := arguments[name]; f != nil {
		cmd.ValidArgsFunction = f
	} else if cmd.Use == cmd.Name() { // the command takes no arguments
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for option, f := range options {
		// --snapshots of restore-files is no switch
		if cmd.Flags().Lookup(option) != nil && (name != "restore-files" || option != "snapshots") {
			_ = cmd.RegisterFlagCompletionFunc(option, f) // fails only if the option has its own
		}
	}
	if cmd.Flags().Lookup("by") != nil { // --since of other commands takes no snapshot
		_ = cmd.RegisterFlagCompletionFunc("by", offerNames(listLabels))
		_ = cmd.RegisterFlagCompletionFunc("since", offerNames(listMoments))
	}
	if settings.VolumeFlag(cmd) != nil {
		_ = cmd.RegisterFlagCompletionFunc("volume", offerNames(listJoinedVolumes))
	}
	for _, sub := range cmd.Commands() {
		Install(sub)
	}
}

// harmless matches the names that no shell expands. Other machines choose labels and host names.
var harmless = regexp.MustCompile(`^[\pL\pN_@%+=,./][\pL\pN_@%+=:,./ -]*$`)

// offerNames returns a completion with those names of list that the command line lacks.
func offerNames(list func(cmd *cobra.Command, args []string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), patience)
		defer cancel()
		cmd.SetContext(ctx)
		cmd.SetErr(io.Discard)
		if settings.Configure(cmd) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		found := make(chan []string, 1)
		go func() { found <- list(cmd, args) }()
		var names []string
		select {
		case names = <-found:
		case <-ctx.Done():
		}
		slices.Sort(names)
		return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
			return !strings.HasPrefix(name, begun) || !harmless.MatchString(name) || slices.Contains(args, name)
		}), cobra.ShellCompDirectiveNoFileComp
	}
}

func offerWords(words string) cobra.CompletionFunc {
	return cobra.FixedCompletions(strings.Fields(words), cobra.ShellCompDirectiveNoFileComp)
}

// limitToFirst completes only the first argument.
func limitToFirst(f cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return f(cmd, args, begun)
	}
}

// completeDestination offers the saved names, or directories if no name fits.
func completeDestination(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
	names := slices.DeleteFunc(destination.ListNames(),
		func(name string) bool { return !strings.HasPrefix(name, begun) })
	if len(names) == 0 {
		return cli.CompleteDir(cmd, args, begun)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func completeDiff(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 1 || strings.Contains(begun, "/") {
		return cli.CompleteDir(cmd, args, begun)
	}
	return offerNames(listMoments)(cmd, args, begun)
}

// completeAssignment completes KEY=, and then the usual values.
func completeAssignment(cmd *cobra.Command, _ []string, begun string) (all []string, d cobra.ShellCompDirective) {
	for _, k := range settings.KeysOf[cli.NameOf(cmd)] {
		if strings.HasPrefix(k.Name, begun) {
			all, d = append(all, cobra.CompletionWithDesc(k.Name+"=", k.Meaning)), cobra.ShellCompDirectiveNoSpace
			continue
		}
		for value := range strings.FieldsSeq(k.Values) {
			if strings.HasPrefix(k.Name+"="+value, begun) {
				all = append(all, k.Name+"="+value)
			}
		}
	}
	return all, d | cobra.ShellCompDirectiveNoFileComp
}
