package filecmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// history has the snapshots of one mount, as any of its users can read them.
type history struct {
	mount, dir string          // dir is the name of the snapshots' directory
	all        []when.Snapshot // the oldest first
	chosen     string          // by --from
}

// readHistory lists the snapshots of a mount, and chooses that of --from.
func (r *restoreFiles) readHistory(mount string) (*history, error) {
	if h := r.histories[mount]; h != nil {
		return h, nil
	}
	all, err := listSnapshotsIn(filepath.Join(mount, r.dir))
	if errors.Is(err, unix.ENODATA) {
		return nil, cli.Fail("list the snapshots in "+mount, daemon.ErrOlder, "unmount, and mount again")
	}
	if err != nil {
		return nil, &cli.Failure{What: "find " + r.dir + " in " + mount, Why: cli.WithoutPath(err).Error(),
			Status: cli.ExitFailure, Remedy: "use a mount without --snapshots=off; " +
				"if 'lcfs snapshot schedule' shows another name, give that with --snapshots"}
	}
	h := &history{mount: mount, dir: r.dir, all: all}
	if r.from != "" {
		from := when.UpTo(r.from, r.now)
		target.WarnOfName(r.cmd, from, all)
		i, err := from.Choose(all)
		if err != nil {
			return nil, cli.Fail("find a snapshot", err, "")
		}
		h.chosen = all[i].Name
	}
	r.histories[mount] = h
	return h, nil
}

// listSnapshotsIn reads the history from a directory of snapshots. A mount of 0.5 gives ENODATA.
func listSnapshotsIn(dir string) ([]when.Snapshot, error) {
	list, err := treecopy.Xattr(dir, fs.SnapshotHistory)
	if err != nil {
		return nil, err
	}
	return when.ParseList(list)
}

// findLastWith returns the last snapshot that has a path. It refuses a directory that had more
// files a moment earlier.
func (h *history) findLastWith(ctx context.Context, below string) (string, error) {
	var denied error
	for _, s := range slices.Backward(h.all) {
		p, err := h.locate(s.Name, below)
		isLacking := errors.As(err, new(absence)) || errors.Is(err, treecopy.ErrLacking)
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case err == nil:
			return s.Name, h.refusePartial(ctx, p)
		case errors.Is(err, os.ErrPermission):
			denied = lcfs.WithRemedy(err, "a project without snapshots gives that error, too; see 'lcfs project list'")
		case !isLacking && !errors.Is(err, unix.ESTALE): // that snapshot has gone meanwhile
			return "", err
		}
	}
	if denied != nil {
		return "", denied
	}
	err := lcfs.WithRemedy(errors.New("no snapshot has it"),
		"check the path, or write --from before a time; a file that lived for less than a minute may be in no snapshot")
	if len(h.all) > 0 {
		err = h.suggestPath(err, h.all[len(h.all)-1].Name, below)
	}
	return "", err
}

// holdRecent keeps the recent snapshots in a directory of snapshots from going, until stop is
// called. A plan may wait long for its answer, or for a late step.
func holdRecent(ctx context.Context, dir string) (stop func()) {
	const every = 30 * time.Second
	all, _ := listSnapshotsIn(dir) // without a history there is nothing to hold
	all = slices.DeleteFunc(all, func(s when.Snapshot) bool { return !s.Recent })
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for wait.Sleep(ctx, every) == nil {
			for _, s := range all {
				_, _ = os.Lstat(filepath.Join(dir, s.Name)) // a step reports a snapshot that is gone
			}
		}
	}()
	return stop
}
