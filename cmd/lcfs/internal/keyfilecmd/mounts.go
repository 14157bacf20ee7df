//go:build linux && !portable

package keyfilecmd

import (
	"context"
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/pkg/lcfs"
)

func hasMounts(ctx context.Context) bool { return len(daemon.Mounting(ctx)) > 0 }

// refuseOlderMounts refuses while too old a mount runs, whose next worker may not open a protected
// key.
func refuseOlderMounts(ctx context.Context, volume lcfs.VolumeID) error {
	for _, p := range daemon.Processes(ctx) {
		if p.Volume == volume.String() && p.CheckVersion() != nil {
			return cli.Fail(protecting, p.CheckVersion(), "")
		}
	}
	return nil
}

// disableLoginMounts disables the user's units that would need the passphrase of these key files.
// Only the system's units can ask for one.
func disableLoginMounts(cmd *cobra.Command, keyFiles []string) {
	for _, path := range keyFiles {
		for _, point := range membership.ListMountPoints(filepath.Dir(path)) {
			unit := systemd.LoginMount(point)
			if !unit.IsEnabled() {
				continue
			}
			next := "after 'lcfs key protect --remove', " + cli.QuoteCommand("systemctl --user enable", unit.Unit()) +
				" turns that on again"
			if unit.Disable(cmd.Context()) != nil {
				next = "run " + cli.QuoteCommand("systemctl --user disable", unit.Unit()) + " first"
			}
			cli.PrintWarning(cmd, "a login cannot ask for the passphrase, so mount %s by hand from now on; %s", point, next)
		}
	}
}
