package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// version is set by scripts/build.
var version string

func main() {
	stamp = version
	withoutCoreDumps()
	limitMemory()
	if filepath.Base(os.Args[0]) == generatorName {
		os.Exit(report(os.Stderr, runGenerator(newRootCommand, os.Args[1:])))
	}
	exit := asHelper()
	ends := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup
		ends = append(ends, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), ends...)
	defer stop()
	cmd, err := newRootCommand().ExecuteContextC(ctx)
	if err != nil && slices.Contains(services, cmd.Name()) {
		managerOf().failed(err)
	}
	os.Exit(exit(report(os.Stderr, err), ctx.Err() != nil))
}

// services are the commands that a service manager starts.
var services = []string{"master", "chunkserver", "mount"}

// withoutCoreDumps keeps the keys in this process's memory off the disk. With a limit of 1 byte the
// kernel writes no core file and, unlike with 0, does not start the program that core_pattern may
// name. If the hard limit is 0, that program gets a dump without memory. PR_SET_DUMPABLE is no
// alternative: it gives /proc/PID to root, and a user's mount reads its own files there.
func withoutCoreDumps() {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_CORE, &limit) != nil || limit.Max == 0 {
		_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
		return
	}
	limit.Cur = 1
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &limit) // always allowed up to Max
}

func newRootCommand() *cobra.Command {
	c := group("lcfs", "An encrypted distributed filesystem")
	c.Long = `lcfs mounts an encrypted, replicated directory. Servers keep ciphertext and never a key.

Without a cluster, 'lcfs mount' starts one of its own:

  lcfs mount /mnt/data

Every option can also stand in a configuration file (/etc/lcfs/lcfs.toml, or ~/.config/lcfs/lcfs.toml) as KEY = VALUE,
or in the environment as LCFS_KEY, with _ for -. An option on the command line overrides both.`
	c.Version = buildVersion() // for --version
	c.SetVersionTemplate("lcfs {{.Version}}\n")
	c.SilenceErrors, c.SilenceUsage, c.CompletionOptions.HiddenDefaultCmd = true, true, true
	c.PersistentFlags().String("config", "", "configuration file")
	c.PersistentFlags().BoolP("verbose", "v", false, "log more details")
	c.SetFlagErrorFunc(badFlag)
	c.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return configure(cmd) }
	c.AddCommand(slices.Concat(mountCommands(), serverCommands(newRootCommand), adminCommands(), projectCommands(),
		fileCommands(),
		keyCommands())...)
	c.AddCommand(manualCommand(), versionCommand())
	arrangeHelp(c)
	return c
}

// exactly returns a check that there are n arguments.
func exactly(n int, what string) cobra.PositionalArgs { return between(n, n, what) }

func between(least, most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return misused(cmd, "expected %s", what)
		}
		if slices.Contains(args, "") {
			// probably an unset shell variable, which must not mean the working directory
			return misused(cmd, "expected %s, and got an empty one", what)
		}
		return nil
	}
}

// group returns a command that only holds subcommands.
func group(name, short string) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommandError(cmd, args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.Flags().SetInterspersed(false) // the options behind an unknown command are not the group's
	return cmd
}

// mountCommands returns the commands that mount and unmount.
func mountCommands() []*cobra.Command {
	return []*cobra.Command{mountCommand(), umountCommand(), beforeSleepCommand()}
}

// serverCommands returns the commands that set up, run, back up and restore servers. newRoot makes
// another tree of all commands.
func serverCommands(newRoot func() *cobra.Command) []*cobra.Command {
	return []*cobra.Command{clusterCommand(newRoot), masterCommand(), chunkserverCommand(), backupCommand(),
		restoreCommand()}
}

// adminCommands returns the commands that ask a master.
func adminCommands() []*cobra.Command {
	return []*cobra.Command{statusCommand(), eventsCommand(), dashboardCommand(), setCommand(), scrubCommand(),
		drainCommand(), serverCommand(), snapshotCommand(), tokenCommand(), authorityCommand()}
}

// projectCommands returns the commands for projects.
func projectCommands() []*cobra.Command {
	return []*cobra.Command{projectCommand(), csiCommand()}
}

// fileCommands returns the commands for files in a mount.
func fileCommands() []*cobra.Command {
	return []*cobra.Command{cloneCommand(), restoreFilesCommand(), infoCommand(), verifyCommand(), syncCommand()}
}

// keyCommands returns the commands for the volume's keys.
func keyCommands() []*cobra.Command {
	return []*cobra.Command{keyCommand(), formatCommand()}
}
