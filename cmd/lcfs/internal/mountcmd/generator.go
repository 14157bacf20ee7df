package mountcmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
)

// GeneratorName is the link through which systemd calls this program at boot and at each reload;
// see systemd.generator(7).
const GeneratorName = "lcfs-fstab-generator"

// RunGenerator is the program under GeneratorName. Its first argument is the directory for units.
func RunGenerator(newRoot func() *cobra.Command, args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("%s: expected a directory; systemd calls this program, see mount.lcfs(8)", GeneratorName)
	}
	return writeDropIns(newRoot, args[0])
}

// writeDropIns writes a drop-in into dir for the mount unit of each line of lcfs, and for the
// services that mount. An ending mount may write its unsent changes to the state directory.
func writeDropIns(newRoot func() *cobra.Command, dir string) (err error) {
	write := func(unit, source string, m systemd.Mount) {
		dropIns := filepath.Join(dir, unit+".d")
		err = errors.Join(err, os.MkdirAll(dropIns, 0o755), os.WriteFile(filepath.Join(dropIns, "lcfs.conf"),
			[]byte("# Made by "+GeneratorName+" from "+source+"\n"+m.DropIn()), 0o644))
	}
	for _, line := range settings.ReadFstab() {
		m := systemd.Mount{Point: line.Point, Dirs: settings.DirsOfMount(newRoot(), line), Network: line.Network()}
		write(m.Unit(), "/etc/fstab", m)
	}
	// not the data directory: a cluster's mount must start while a server's disk is away
	stateDir := settings.DirsOfMount(newRoot(), systemd.Line{})[:1]
	for _, service := range []string{"lcfs@.service", "lcfs-s3-mount.service"} {
		write(service, "the setting state-dir", systemd.Mount{Dirs: stateDir})
	}
	return err
}
