//go:build linux && !portable

package keyfilecmd

import (
	"context"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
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
