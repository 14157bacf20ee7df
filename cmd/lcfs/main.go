//go:build linux && !portable

package main

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/admincmd"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/clientcmd"
	"lcfs/cmd/lcfs/internal/complete"
	"lcfs/cmd/lcfs/internal/filecmd"
	"lcfs/cmd/lcfs/internal/hint"
	"lcfs/cmd/lcfs/internal/keycmd"
	"lcfs/cmd/lcfs/internal/keyfilecmd"
	"lcfs/cmd/lcfs/internal/mountcmd"
	"lcfs/cmd/lcfs/internal/offsitecmd"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/projectcmd"
	"lcfs/cmd/lcfs/internal/servercmd"
	"lcfs/cmd/lcfs/internal/statuscmd"
	"lcfs/cmd/lcfs/internal/suspend"
	"lcfs/cmd/lcfs/internal/topcmd"
	"lcfs/cmd/lcfs/internal/volumecmd"
)

func main() {
	cli.SetVersion(version)
	process.DisableCoreDumps()
	process.LimitMemory()
	if filepath.Base(os.Args[0]) == mountcmd.GeneratorName {
		os.Exit(cli.Report(os.Stderr, mountcmd.RunGenerator(newRootCommand, os.Args[1:])))
	}
	if os.Args[0] == mountcmd.CacheHelperName {
		os.Exit(cli.Report(os.Stderr, mountcmd.RunCacheHelper()))
	}
	if os.Args[0] == suspend.FlushHelperName {
		os.Exit(suspend.RunFlushHelper(os.Args[1:]))
	}
	exit := mountcmd.TranslateHelperArgs()
	ctx, stop := notifyOfEnd()
	defer stop()
	cmd, err := hint.Execute(ctx, newRootCommand(), os.Args[1:])
	if err != nil && slices.Contains(services, cmd.Name()) {
		process.Manager().ReportFailure(err)
	}
	os.Exit(exit(cli.Report(os.Stderr, err), ctx.Err() != nil))
}

// services are the commands that a service manager starts.
var services = []string{"master", "chunkserver", "mount"}

func newRootCommand() *cobra.Command {
	c := cli.NewGroup("lcfs", "An encrypted distributed filesystem")
	c.Long = `lcfs mounts an encrypted, replicated directory. Servers keep ciphertext and need no key.

Without a cluster, 'lcfs mount' starts one of its own:

  lcfs mount /mnt/data

The options of mounts and servers can also stand in a configuration file (/etc/lcfs/lcfs.toml, or
~/.config/lcfs/lcfs.toml) as KEY = "VALUE", or in the environment as LCFS_KEY, with _ for -. Other commands take data-dir,
state-dir, cache-dir and master from there. An option on the command line overrides both.`
	prepareRoot(c)
	c.AddCommand(slices.Concat(mountcmd.Commands(), servercmd.Commands(newRootCommand), admincmd.Commands(),
		projectcmd.Commands(), volumecmd.Commands(), filecmd.Commands(), keycmd.Commands(keyfilecmd.Command()),
		offsitecmd.Commands(), clientcmd.Commands(), topcmd.Commands())...)
	c.AddCommand(statuscmd.Command(), manualCommand(), cli.VersionCommand())
	cli.AcceptAllSpellings(c)
	arrangeHelp(c)
	hint.Install(c)
	complete.Install(c)
	return c
}
