package mountcmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
)

// GeneratorName is the link through which systemd calls this program at boot and at each reload;
// see systemd.generator(7).
const GeneratorName = "lcfs-fstab-generator"

// writeDropIns writes a drop-in into dir for the mount unit of each line of lcfs.
func writeDropIns(newRoot func() *cobra.Command, dir string) (err error) {
	for _, line := range settings.ReadFstab() {
		m := systemd.Mount{Point: line.Point, Dirs: settings.DirsOfMount(newRoot(), line), Network: line.Network()}
		dropIns := filepath.Join(dir, m.Unit()+".d")
		err = errors.Join(err, os.MkdirAll(dropIns, 0o755), os.WriteFile(filepath.Join(dropIns, "lcfs.conf"),
			[]byte("# Made by "+GeneratorName+" from /etc/fstab\n"+m.DropIn()), 0o644))
	}
	return err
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
	lines := settings.ReadFstab()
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

// RunGenerator is the program under GeneratorName. Its first argument is the directory for units.
func RunGenerator(newRoot func() *cobra.Command, args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("%s: expected a directory; systemd calls this program, see mount.lcfs(8)", GeneratorName)
	}
	return writeDropIns(newRoot, args[0])
}
