package mountcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// errAttached means that another process runs the cluster, and has made this mount, too.
var errAttached = errors.New("mounted by another process")

// errReleased means that a service's mount has ended in another process, and the service is done.
var errReleased = errors.New("the mount has ended")

// attachToRunning asks the process that runs on the data directory to mount at s.point, too. done
// is false if there is no such process. If the process is ending, attachToRunning waits for it.
func (s *mountSettings) attachToRunning(ctx context.Context, cmd *cobra.Command) (done bool, err error) {
	for told := false; ; {
		owner := daemon.Owner(ctx, s.dataDir)
		if owner == nil {
			return false, nil
		}
		if s.Offsite != nil && !owner.Ending {
			return true, cli.Fail("mount at "+s.point, errors.New("only the first mount of a local volume takes --offsite"),
				"unmount the other mounts of "+s.dataDir+" first")
		}
		err := target.WarnIfSlow(owner).AddMount(ctx, s.point, s.Show)
		if owner.CheckVersion() != nil && !owner.Ending {
			return true, cli.Fail("mount at "+s.point, err, "")
		}
		if err == nil {
			s.warnOfCommonOptions(cmd, owner)
		}
		if err == nil && owner.IdentityDir != "" {
			_ = membership.KeepMountPoint(owner.IdentityDir, s.point) // as in joinOwnCluster
		}
		if lcfs.KindOf(err) != lcfs.Busy && !errors.Is(err, daemon.ErrNoAnswer) {
			return true, cli.Fail("mount at "+s.point, err, "")
		}
		if !told {
			told = true
			fmt.Fprintf(os.Stderr, "waiting for the process that still uses %s\n", s.dataDir)
		}
		if wait.Sleep(ctx, 200*time.Millisecond) != nil {
			return true, cli.Fail("mount at "+s.point, ctx.Err(), "")
		}
	}
}

// warnOfCommonOptions names the options of this command that apply to the whole process, unless
// owner is known to have the same values. A refusal would leave the mount point bare at a boot.
func (s *mountSettings) warnOfCommonOptions(cmd *cobra.Command, owner *daemon.Client) {
	running := cmp.Or(owner.Common, &daemon.CommonOptions{})
	hasSameState := owner.IdentityDir == "" || isSameDir(filepath.Dir(owner.IdentityDir), s.stateDir)
	for _, o := range []struct {
		flag    string
		differs bool
	}{
		{"state-dir", cmd.Flags().Changed("state-dir") && !hasSameState},
		{"zone", s.Zone != "" && s.Zone != running.Zone},
		{"metrics", s.Metrics != "" && s.Metrics != running.Metrics},
		{"verbose", s.Verbose && !running.Verbose},
	} {
		if o.differs {
			cli.PrintWarning(cmd, "the mounts of a local volume share one process, so only the first mount's --%s counts", o.flag)
		}
	}
}

// isSameDir reports whether two paths lead to one directory.
func isSameDir(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return a == b || (errors.Join(errA, errB) == nil && os.SameFile(first, second))
}

// holdMount waits while another process serves the mount. It returns nil if that process has ended
// or the kernel has aborted the mount, and errReleased after an unmount. When ctx ends, holdMount
// has the mount removed and flushed.
func (s *mountSettings) holdMount(ctx context.Context) error {
	owner := daemon.Owner(context.WithoutCancel(ctx), s.dataDir)
	if owner == nil {
		return nil
	}
	stopped, err := owner.HoldMount(ctx, s.point)
	if ctx.Err() != nil {
		stopped, err = false, owner.ReleaseMount(context.WithoutCancel(ctx), s.point)
	}
	switch gone := errors.Is(err, daemon.ErrNoAnswer) || lcfs.KindOf(err) == lcfs.NotFound; {
	case ctx.Err() == nil && (stopped || gone):
		return nil
	case err == nil, gone:
		return errReleased
	}
	return cli.Fail("unmount "+s.point, err, "")
}
