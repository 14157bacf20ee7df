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
