package mountcmd

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// declareFlags declares the options of lcfs mount.
func (o *mountOptions) declareFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.dataDir, "data-dir", settings.DefaultDataDir(), "data of a local volume")
	settings.DeclareStateDir(cmd, &o.stateDir)
	settings.DeclareVolume(cmd, &o.Volume)
	settings.DeclareMasters(cmd, &o.Masters)
	membership.DeclareJoin(cmd, &o.Join, lcfs.RoleClient)
	settings.DeclareIfNew(cmd, &o.ifNew, "--join")
	f.StringVar(&o.keysFrom, "keys-from", "", "mount with the certificate and the key in this directory of 'lcfs key create'")
	o.passphrase.Declare(cmd)
	f.StringVar(&o.offsite.arg, "offsite", "", "mount an offsite copy from this bucket or directory, read-only")
	f.StringVar(&o.offsite.key, "key", "", "with --offsite: the recovery copy or volume.key; empty: the keys in --state-dir")
	f.StringVar(&o.offsite.volumeKey, "volume-key", "", "with --offsite and --volume: like --key, for that volume")
	f.StringVar(&o.offsite.from, "from", "", destination.FromUsage)
	f.StringVar(&o.Zone, "zone", "", "zone of this machine: the mount reads replicas in this zone first")
	f.StringVar(&o.memory, "memory-limit", "", "memory that the process may use, such as 512M or 2G")
	f.StringVar(&o.cacheSize, "cache-size", "auto", "limit of the disk cache, such as 20G; 0 turns it off")
	settings.DeclareCacheDir(cmd, &o.cacheDir)
	f.IntVar(&o.Replicas, "replicas", lcfs.DefaultReplicas,
		"replicas of each chunk, for a new local volume")
	f.BoolVar(&o.Show.ReadOnly, "read-only", false, "write nothing, neither for programs nor for maintenance")
	f.StringVar(&o.snapshots, "snapshots", "on", "on, or off: the mount has no .snapshots, as for a gateway or a container")
	f.Var(subdirValue{&o.Show.Subdir}, "subdir", "show only this directory of the volume; a convenience, no protection")
	f.BoolVar(&o.Show.Others, "allow-other", cli.IsRoot(), "let other users in, with the permissions that files give them")
	membership.DeclareMaps(cmd, &o.Show.Owners)
	f.BoolVar(&o.Show.NoSyncfs, "no-syncfs", false, "sync(1) never waits for this mount, and makes none of its data durable")
	f.DurationVar(&o.Wait, "wait", 0, "how long to go on trying while no master answers, as after a power cut")
	f.BoolVar(&o.Show.Debug, "debug-fuse", false, "log each request of the kernel")
	f.StringVar(&o.Metrics, "metrics", "", "HOST:PORT to serve /metrics of this mount at, for Prometheus")
	f.StringVar(&o.Pprof, "pprof", "", "HOST:PORT to serve profiles of the process at, for developers")
	f.BoolVarP(&o.foreground, "foreground", "f", false, "stay in the foreground and log to stderr")
	f.BoolVar(&o.replace, "replace", false, "let this program take over an existing mount, without unmounting")
	f.BoolVar(&o.all, "all", false, "with --replace, in place of MOUNTPOINT: all your mounts of other clusters; for root, all users'")
	cli.DeclareYes(cmd)
	// hidden flags for the processes behind a mount; see holder.go
	f.IntVar(&o.readyFD, "ready-fd", 0, "")
	f.IntVar(&o.holderFD, holder.HolderFDFlag, 0, "")
	f.IntVar(&o.workerFD, holder.WorkerFDFlag, 0, "")
	f.BoolVar(&o.probe, holder.ProbeFlag, false, "")
	// hidden flags for mount(8); see helper.go
	f.StringVar(&o.Show.Source, "source", "", "")
	f.BoolVar(&o.sloppy, "sloppy", false, "")
	f.BoolVar(&o.fake, "fake", false, "")
	for _, name := range []string{"ready-fd", holder.HolderFDFlag, holder.WorkerFDFlag, holder.ProbeFlag,
		"source", "sloppy", "fake"} {
		_ = f.MarkHidden(name)
	}
	f.VarP(&tableOptions{o, cmd}, "options", "o",
		"options as in /etc/fstab: ro, noexec, … and these flags as KEY=VALUE")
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
			t.o.Show.ReadOnly = option == "ro"
		case option == "remount":
			t.o.remount = true
		case fs.KernelOption(option):
			t.o.Show.Kernel = append(t.o.Show.Kernel, option)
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
			if t.o.Given == nil {
				t.o.Given = map[string]string{}
			}
			t.o.Given[name] = value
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

// subdirValue is the value of --subdir: a clean path from the top of the volume, or "" for the top.
type subdirValue struct{ path *string }

// String returns the path.
func (v subdirValue) String() string { return *v.path }

// Type returns the name of the value in the help.
func (subdirValue) Type() string { return "DIR" }

// Set checks and cleans a path.
func (v subdirValue) Set(s string) error {
	switch {
	case s == "", slices.Contains(strings.Split(s, "/"), ".."):
		return errors.New(`want a path from the top of the volume without "..", such as films/2026, or / for all`)
	case len(s) >= unix.PathMax, !utf8.ValidString(s): // the control socket carries it as text
		return fmt.Errorf("want text in UTF-8, shorter than %d bytes", unix.PathMax)
	}
	*v.path = path.Clean("/" + s)[1:]
	return nil
}
