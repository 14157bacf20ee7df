package target

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
)

// FindProcess finds the process behind the mount that contains path, and builds a request about
// path.
func FindProcess(ctx context.Context, path string) (*daemon.Client, daemon.Request, error) {
	p, q, err := daemon.Serving(ctx, path)
	if err != nil {
		return nil, q, ExplainNoProcess(path, q, err)
	}
	return WarnIfSlow(p), q, nil
}

// FindFile is FindProcess for a request that uses its Path; see daemon.ServingFile.
func FindFile(ctx context.Context, path string) (*daemon.Client, daemon.Request, error) {
	p, q, err := daemon.ServingFile(ctx, path)
	if err != nil {
		return nil, q, ExplainNoProcess(path, q, err)
	}
	return WarnIfSlow(p), q, nil
}

// FindMountPoint is FindProcess for an action, what, that needs the mount point itself.
func FindMountPoint(ctx context.Context, what, path string) (*daemon.Client, daemon.Request, error) {
	p, q, err := FindProcess(ctx, path)
	switch {
	case err != nil:
	case q.IsBound():
		err = cli.Fail(what, fmt.Errorf("it lies in a bind mount of %s", q.Mount), bindRemedy)
	case q.Path != "":
		err = cli.Fail(what, fmt.Errorf("the mount point is %s", q.Mount), "give that path")
	}
	return p, q, err
}

const bindRemedy = "use the path of the mount itself; 'umount' removes a bind mount"

// WarnIfSlow makes p tell the person about requests that take long, and returns p.
func WarnIfSlow(p *daemon.Client) *daemon.Client {
	p.OnSlow = func() {
		fmt.Fprintln(os.Stderr, "lcfs: still working; if this does not end, see 'lcfs status' and the log of the mount")
	}
	return p
}

// ExplainNoProcess explains why there is no process to ask about a path.
func ExplainNoProcess(path string, q daemon.Request, err error) error {
	switch {
	case errors.Is(err, daemon.ErrNotMounted):
		return NotMountedError(path)
	case errors.Is(err, daemon.ErrNoAnswer):
		return NoAnswerError(path, q.Mount)
	case errors.Is(err, daemon.ErrOnlyBound):
		return cli.Fail(path, err, bindRemedy)
	}
	return cli.Fail("find "+path, err, "")
}

// ExplainNoSnapshots replaces the error of a command that needs snapshots, if path lies in a mount
// with --snapshots=off. Only the user who has mounted it can find that out.
func ExplainNoSnapshots(ctx context.Context, what, path string, err error) error {
	if p, q, e := daemon.Serving(ctx, path); e == nil && p.HidesSnapshots(q.Mount) {
		return cli.Fail(what, fs.ErrNoSnapshots, "")
	}
	return err
}

// NotMountedError returns the error for a path outside all mounts. The error lists the mounts.
func NotMountedError(path string) error {
	remedy := "nor anywhere else: 'lcfs mount --help' says how to mount"
	if points := slices.Sorted(maps.Keys(daemon.Points())); len(points) > 0 {
		remedy = "it has mounted " + strings.Join(points, ", ")
	} else if settings.HasServices() {
		remedy = "run this on a machine that has mounted the volume, as 'lcfs status' lists them, or run 'lcfs mount DIR' first"
	}
	return cli.Fail(path, daemon.ErrNotMounted, remedy)
}

// NoAnswerError returns the error for a mount whose process does not answer this user.
func NoAnswerError(path, mount string) error {
	if owner, ok := daemon.Points()[mount]; ok && owner != os.Geteuid() {
		return cli.Fail(path, fmt.Errorf("%s has mounted %s", cli.UserName(owner), mount), "run this as "+cli.UserName(owner))
	}
	return cli.Fail(path, errors.New("the process behind "+mount+" does not answer"),
		"see its log, which says why a takeover fails; if the holder has died too, "+cli.QuoteCommand("lcfs umount", mount)+
			" removes the dead mount, or else "+cli.QuoteCommand("umount -f", mount)+" as root")
}
