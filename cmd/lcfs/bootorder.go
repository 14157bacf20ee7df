package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/systemd"
)

// generatorName is the link through which systemd calls this program at boot and at each reload;
// see systemd.generator(7).
const generatorName = "lcfs-fstab-generator"

// writeDropIns writes a drop-in into dir for the mount unit of each line of lcfs.
func writeDropIns(newRoot func() *cobra.Command, dir string) (err error) {
	for _, line := range fstabLines() {
		m := systemd.Mount{Point: line.Point, Dirs: dirsOf(newRoot(), line), Network: line.Network()}
		dropIns := filepath.Join(dir, m.Unit()+".d")
		err = errors.Join(err, os.MkdirAll(dropIns, 0o755), os.WriteFile(filepath.Join(dropIns, "lcfs.conf"),
			[]byte("# Made by "+generatorName+" from /etc/fstab\n"+m.DropIn()), 0o644))
	}
	return err
}

func fstabLines() []systemd.Line {
	text, _ := os.ReadFile("/etc/fstab") // a machine needs none
	return systemd.ParseFstab(string(text))
}

// dirsOf returns the directories that the mount of a line will use, with the present settings. It
// changes the flags of root, which must be a new tree of commands.
func dirsOf(root *cobra.Command, line systemd.Line) []string {
	cmd, _, _ := root.Find([]string{"mount"})
	// The mount itself reports wrong options and settings; until then the defaults are good enough.
	_ = cmd.ParseFlags([]string{"--sloppy", "--options=" + line.Options})
	_ = configure(cmd)
	dir := func(flag string) string { // mount units run in /
		return filepath.Join("/", cmd.Flags().Lookup(flag).Value.String())
	}
	if masters, _ := mastersOf(line.Source); len(masters) > 0 || cmd.Flags().Changed("master") {
		return []string{dir("state-dir")}
	}
	return []string{dir("state-dir"), dir("data-dir")}
}

// orderShutdown prepares a background mount for the shutdown of the machine. The mount's process
// must be started with the command line in scope, which may be empty. The caller calls mounted once
// the mount is there. A failure only causes a warning, because the mount works all the same.
func (o *mountOptions) orderShutdown(cmd *cobra.Command) (scope []string, mounted func()) {
	caller := systemd.FindCaller()
	if caller == systemd.Unmanaged || caller == systemd.Service {
		return nil, func() {}
	}
	m := systemd.Mount{Point: o.point, Dirs: []string{o.stateDir}, Network: o.netdev}
	if o.hasOwnCluster() {
		m.Dirs = append(m.Dirs, o.dataDir)
	}
	lines := fstabLines()
	if i := slices.IndexFunc(lines, func(l systemd.Line) bool { return l.Point == o.point }); i >= 0 {
		m.Network = lines[i].Network()
		if !m.Network && !o.hasOwnCluster() {
			cmd.PrintErrf("lcfs: the line for %s in /etc/fstab mounts a cluster without the option _netdev, so the "+
				"next boot can fail; add _netdev to the line, then run 'systemctl daemon-reload'\n", o.point)
		}
	} else if caller == systemd.Session && !o.hasOwnCluster() {
		m.Network = true
	}
	warn := func(err error) {
		if err != nil && cmd.Context().Err() == nil {
			cmd.PrintErrf("lcfs: tell systemd of the mount at %s: %v; unmount it before you shut the machine down\n",
				o.point, err)
		}
	}
	scope, err := m.Scope(cmd.Context())
	warn(err)
	return scope, func() {
		if byMount8 := o.netdev && o.show.Source != ""; m.Network && !byMount8 {
			warn(m.MarkNetwork(cmd.Context(), daemon.Source(o.point)))
		}
	}
}

// runGenerator is the program under generatorName. Its first argument is the directory for units.
func runGenerator(newRoot func() *cobra.Command, args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("%s: expected a directory; systemd calls this program, see mount.lcfs(8)", generatorName)
	}
	return writeDropIns(newRoot, args[0])
}
