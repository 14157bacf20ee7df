package filecmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
)

func syncCommand() *cobra.Command {
	return &cobra.Command{
		Use: "sync [PATH]", Short: "Make all data written to a mount durable",
		Long: `Makes all data durable that programs have written to the mount that contains PATH, including writes
through memory mappings (mmap). PATH defaults to the working directory.

sync(1) and syncfs(2) reach only root's mounts, and only on a kernel with FUSE_HAS_SYNCFS, which Linux 7.3 lacks.
Elsewhere they succeed without any effect. fsync(2) of a file works as usual.`,
		Example: "  lcfs sync /mnt/data", Args: cli.ArgsBetween(0, 1, "at most one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := append(args, ".")[0]
			mount, err := syncMount(cmd.Context(), path)
			if err == nil {
				cli.PrintSuccess(cmd, "All data written to %s is durable.", mount)
			}
			return err
		},
	}
}

// syncMount syncs the mount that contains path, and returns its mount point.
func syncMount(ctx context.Context, path string) (string, error) {
	p, q, err := daemon.Serving(ctx, path)
	// Another user, usually root, may own the mount, or a container may see only a part of it.
	if errors.Is(err, daemon.ErrNoAnswer) || errors.Is(err, daemon.ErrOnlyBound) {
		return q.Mount, syncOtherUsersMount(path, q.Mount)
	}
	if err != nil {
		return "", target.ExplainNoProcess(path, q, err)
	}
	if err := target.WarnIfSlow(p).Sync(ctx, q); err != nil {
		return q.Mount, cli.Fail("sync "+path, err, "see the log of the mount")
	}
	return q.Mount, target.CheckOldUnsent("sync "+path, p.State)
}

// syncOtherUsersMount syncs another user's mount. It sends the request through the filesystem, as
// the control socket is closed to this user.
func syncOtherUsersMount(path, mount string) error {
	err := fs.SyncAll(path)
	if errors.Is(err, unix.ENOTCONN) {
		return target.ExplainNoProcess(path, daemon.Request{Mount: mount}, daemon.ErrNoAnswer)
	}
	return cli.Fail("sync "+path, cli.WithoutPath(err), "for details, run this as the user who mounted it")
}
