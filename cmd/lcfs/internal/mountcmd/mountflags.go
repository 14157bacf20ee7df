package mountcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// declareFlags declares the options of lcfs mount.
func (o *mountOptions) declareFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.dataDir, "data-dir", settings.DefaultDataDir(), "data of the mount's own cluster")
	settings.DeclareStateDir(cmd, &o.stateDir)
	settings.DeclareMasters(cmd, &o.masters)
	membership.DeclareJoin(cmd, &o.join, lcfs.RoleClient)
	settings.DeclareIfNew(cmd, &o.ifNew, "--join")
	f.StringVar(&o.keysFrom, "keys-from", "", "mount with the certificate and the key in this directory of 'lcfs key create'")
	f.StringVar(&o.zone, "zone", "", "zone of this machine: the mount reads replicas in this zone first")
	f.StringVar(&o.memory, "memory-limit", "", "memory that the process may use, such as 512M or 2G")
	f.IntVar(&o.replicas, "replicas", lcfs.DefaultReplicas,
		"copies of each chunk, for a new cluster of the mount's own")
	f.BoolVar(&o.show.ReadOnly, "read-only", false, "write nothing, neither for programs nor for maintenance")
	f.StringVar(&o.snapshots, "snapshots", "on", "on, or off: the mount has no .snapshots, as for a gateway or a container")
	f.BoolVar(&o.show.Others, "allow-other", cli.IsRoot(), "let other users in, with the permissions that files give them")
	f.Var(idMapValue{&o.show.MapUsers}, "map-user", "the volume's user STORED is this machine's user LOCAL, as in 1000:1001")
	f.Var(idMapValue{&o.show.MapGroups}, "map-group", "like --map-user, for a group")
	f.DurationVar(&o.wait, "wait", 0, "how long to go on trying while no master answers, as after a power cut")
	f.BoolVar(&o.show.Debug, "debug-fuse", false, "log each request of the kernel")
	f.StringVar(&o.metrics, "metrics", "", "HOST:PORT to serve /metrics of this mount at, for Prometheus")
	f.StringVar(&o.pprof, "pprof", "", "HOST:PORT to serve profiles of the process at, for developers")
	f.BoolVarP(&o.foreground, "foreground", "f", false, "stay in the foreground and log to stderr")
	f.BoolVar(&o.replace, "replace", false, "let this program take over an existing mount, without unmounting")
	f.BoolVar(&o.all, "all", false, "with --replace, in place of MOUNTPOINT: all your mounts of other clusters; for root, all users'")
	// hidden flags for the processes behind a mount; see holder.go
	f.IntVar(&o.readyFD, "ready-fd", 0, "")
	f.IntVar(&o.holderFD, holder.HolderFDFlag, 0, "")
	f.IntVar(&o.workerFD, holder.WorkerFDFlag, 0, "")
	f.BoolVar(&o.probe, holder.ProbeFlag, false, "")
	// hidden flags for mount(8); see helper.go
	f.StringVar(&o.show.Source, "source", "", "")
	f.BoolVar(&o.sloppy, "sloppy", false, "")
	f.BoolVar(&o.fake, "fake", false, "")
	for _, name := range []string{"ready-fd", holder.HolderFDFlag, holder.WorkerFDFlag, holder.ProbeFlag, "source", "sloppy", "fake"} {
		_ = f.MarkHidden(name)
	}
	f.VarP(&tableOptions{o, cmd}, "options", "o",
		"options as in /etc/fstab: ro, noexec, … and these flags as KEY=VALUE")
}

// parseSnapshots reads --snapshots. restore-files has a flag of the same name, so a setting that is
// neither a switch nor a mistyped "off" names a directory for that command.
func (o *mountOptions) parseSnapshots(cmd *cobra.Command) error {
	switch on, ok := cli.ReadSwitch(o.snapshots); {
	case ok:
		o.show.NoSnapshots = !on
	case settings.OnCommandLine(cmd, "snapshots"), cli.NearestWord(o.snapshots, []string{"off"}) != "":
		return cli.UsageError(cmd, "--snapshots cannot be %q: want on or off", o.snapshots)
	case !strings.HasPrefix(o.snapshots, "."):
		cmd.PrintErrf("lcfs: warning: the setting snapshots is %q, not off, so the mount shows the snapshots\n", o.snapshots)
	}
	return nil
}

// tableOptions is the value of -o: options in the syntax of /etc/fstab.
type tableOptions struct {
	o   *mountOptions
	cmd *cobra.Command
}

// String returns the default, which is empty.
func (t *tableOptions) String() string { return "" }

// Type returns the name of the value in the help.
func (t *tableOptions) Type() string { return "LIST" }

// forOthers lists the options that lcfs ignores: they are meant for mount(8), systemd and other
// readers of /etc/fstab. default_permissions is always on.
var forOthers = []string{"", "defaults", "auto", "noauto", "nofail", "user", "nouser", "users", "nousers",
	"owner", "noowner", "group", "nogroup", "comment", "uhelper", "helper", "loud", "silent", "mand", "nomand",
	"iversion", "noiversion", "default_permissions"}

// Set parses a list of options. The list may contain any setting of lcfs mount.
func (t *tableOptions) Set(list string) error {
	for _, option := range splitOptions(list) {
		name, value, valued := strings.Cut(option, "=")
		f := t.cmd.Flags().Lookup(strings.ReplaceAll(name, "_", "-"))
		switch {
		case option == "_netdev":
			t.o.netdev = true
		case slices.Contains(forOthers, name), strings.HasPrefix(strings.ToLower(name), "x-"):
		case option == "ro", option == "rw":
			t.o.show.ReadOnly = option == "ro"
		case option == "remount":
			t.o.remount = true
		case fs.KernelOption(option):
			t.o.show.Kernel = append(t.o.show.Kernel, option)
		case f != nil && (!settings.CommandLineOnly[f.Name] || f.Name == "config"):
			if !valued && f.NoOptDefVal == "" {
				return fmt.Errorf("%s wants a value: %[1]s=…", name)
			}
			if !valued {
				value = f.NoOptDefVal
			}
			if err := t.cmd.Flags().Set(f.Name, value); err != nil {
				return fmt.Errorf("%s cannot be %q: %v", name, value, cli.InnermostError(err))
			}
			if t.o.given == nil {
				t.o.given = map[string]string{}
			}
			t.o.given[name] = value
		case !t.o.sloppy:
			return fmt.Errorf("there is no option %q", name)
		}
	}
	return nil
}

// splitOptions splits at commas outside quotation marks; security contexts contain commas.
func splitOptions(list string) []string {
	quoted := false
	return strings.FieldsFunc(list, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return r == ',' && !quoted
	})
}
