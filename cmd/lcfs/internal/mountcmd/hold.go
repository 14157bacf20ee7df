package mountcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
)

// errReleased means that a service's mount has ended in another process, and the service is done.
var errReleased = errors.New("the mount has ended")

// startOrHold calls startOnceThere. If another process makes the mount, a service must stay alive
// all the same, because systemd takes the end of the process for the end of the mount. So the
// service holds that mount, and mounts again when the other process stops or dies.
func (o *mountOptions) startOrHold(ctx context.Context, log *slog.Logger, manager *process.ServiceManager,
	say func(string, ...any)) (*daemon.Server, error) {
	s, err := o.startOnceThere(ctx, log, manager, say)
	for manager != nil && errors.Is(err, errAttached) {
		say("mounted at %s by the process that uses %s already", o.point, o.dataDir)
		manager.ReportReady("mounted at " + o.point + " by another process")
		if err := o.hold(ctx); err != nil {
			return nil, err
		}
		say("the process that used %s has ended, or has lost this mount: mounting again", o.dataDir)
		daemon.RemoveDead(ctx, o.point)
		if s, err = o.startOnceThere(ctx, log, manager, say); err != nil && ctx.Err() != nil {
			return nil, errReleased // systemd stops both services
		}
	}
	return s, err
}

// hold waits while another process serves the mount. It returns nil if that process has ended or
// the kernel has aborted the mount, and errReleased after an unmount. When ctx ends, hold has the
// mount removed and flushed.
func (o *mountOptions) hold(ctx context.Context) error {
	owner := daemon.Owner(context.WithoutCancel(ctx), o.dataDir)
	if owner == nil {
		return nil
	}
	stopped, err := owner.HoldMount(ctx, o.point)
	if ctx.Err() != nil {
		stopped, err = false, owner.ReleaseMount(context.WithoutCancel(ctx), o.point)
	}
	switch gone := errors.Is(err, daemon.ErrNoAnswer) || lcfs.KindOf(err) == lcfs.NotFound; {
	case ctx.Err() == nil && (stopped || gone):
		return nil
	case err == nil, gone, errors.Is(err, daemon.ErrOlder): // an older process keeps the mount until an unmount
		return errReleased
	}
	return cli.Fail("unmount "+o.point, err, "")
}

// attach asks the process that runs on the data directory to mount at o.point, too. done is false
// if there is no such process. If the process is ending, attach waits for it.
func (o *mountOptions) attach(ctx context.Context) (done bool, err error) {
	for told := false; ; {
		owner := daemon.Owner(ctx, o.dataDir)
		if owner == nil {
			return false, nil
		}
		err := target.WarnIfSlow(owner).AddMount(ctx, o.point, o.show)
		if errors.Is(err, daemon.ErrOlder) {
			return true, cli.Fail("mount at "+o.point, daemon.ErrOlder,
				"unmount the other mounts of "+o.dataDir+" first, or upgrade them with 'lcfs mount --replace'")
		}
		if lcfs.KindOf(err) != lcfs.Busy && !errors.Is(err, daemon.ErrNoAnswer) {
			return true, cli.Fail("mount at "+o.point, err, "")
		}
		if !told {
			told = true
			fmt.Fprintf(os.Stderr, "waiting for the process that still uses %s\n", o.dataDir)
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return true, cli.Fail("mount at "+o.point, ctx.Err(), "")
		}
	}
}
