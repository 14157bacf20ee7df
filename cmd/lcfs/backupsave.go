package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/pkg/disk"
	"lcfs/pkg/wire"
)

func backupCommand() *cobra.Command {
	a := &admin{}
	cmd := &cobra.Command{
		Use: "backup [FILE]", Short: "Back up the masters' metadata",
		Long: `Writes the masters' metadata to FILE or to stdout: names, the places of chunks, and settings, but not
the content of files. The backup is encrypted: only the key that made the volume opens it. 'lcfs restore' brings back a
cluster that has lost all its masters. Each master also writes a daily backup into its own data directory; this command
makes one that you can keep elsewhere. For a week, the cluster keeps the chunks that the newest backup needs. Run this
on a master. Exit status 3: the backup is saved but may be old, because this master knows no leader.`,
		Example: "  lcfs backup /mnt/elsewhere/lcfs.backup\n  lcfs backup | ssh host 'cat > lcfs.backup'",
		Args:    between(0, 1, "at most one FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			what, place := "back up", "/proc/self/fd/1"
			store := func(write func(io.Writer) error) error { return write(cmd.OutOrStdout()) }
			if len(args) == 1 {
				what, place = "back up to "+args[0], filepath.Dir(args[0])
				store = func(write func(io.Writer) error) error { return withoutPath(disk.Rewrite(args[0], write)) }
			}
			c, done, err := a.local()
			if err != nil {
				return err
			}
			defer done()
			if len(args) == 0 && term.IsTerminal(int(os.Stdout.Fd())) {
				return misused(cmd, "a backup is not for the terminal: name a FILE")
			}
			if point := a.ownMountAround(cmd.Context(), place); point != "" {
				return fail(what, errors.New(point+" is the volume of these masters, so the backup would be lost with them"),
					"choose a place outside the volume, best on another machine")
			}
			unheld, err := saveBackup(cmd.Context(), c, store)
			switch {
			case err != nil:
				return fail(what, err, "")
			case !a.led(cmd.Context()):
				return &failure{what: "back up",
					why: "the backup is saved, but this master knows no leader, so the saved metadata may be old", status: exitDegraded,
					remedy: "if other masters have a leader, run this on one of them"}
			case unheld != "":
				cmd.PrintErrf("lcfs: the backup is saved, but the cluster may erase chunks that it needs: %s; "+
					"repeat it when that has changed\n", plain(unheld))
			}
			return nil
		},
	}
	a.flags(cmd)
	return cmd
}

// saveBackup passes a master's backup to store, and tells the masters the outcome. unheld says why
// they may not hold the backup's chunks.
func saveBackup(ctx context.Context, c wire.AdminClient, store func(func(io.Writer) error) error) (unheld string,
	err error) {
	var number uint64
	err = store(func(w io.Writer) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := c.Backup(ctx, &wire.BackupRequest{Confirms: true})
		for err == nil {
			var part *wire.BackupPart
			if part, err = stream.Recv(); err != nil {
				break
			}
			number, unheld = max(number, part.Number), unheld+part.Unheld
			if _, err := w.Write(part.Data); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return wire.FromStatus(err)
	})
	if number != 0 {
		ctx, cancel := patient(ctx)
		defer cancel()
		if _, err := c.EndBackup(ctx, &wire.EndBackupRequest{Number: number, Saved: err == nil}); err != nil {
			unheld = wire.FromStatus(err).Error()
		}
	}
	return unheld, err
}

// ownMountAround returns the mount point around a path if the mount may belong to a's cluster, or
// "". Another user's mount does not tell its cluster.
func (a *admin) ownMountAround(ctx context.Context, path string) string {
	path, err := filepath.EvalSymlinks(path)
	if err != nil { // a pipe, or an error that the writing reports
		return ""
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(workingDir(), path)
	}
	point := mountAround(path)
	if point == "" {
		return ""
	}
	if p, _, err := daemon.Serving(ctx, point); err == nil && clusterID(p) != "" {
		if own, _ := a.localCluster(); own != clusterID(p) {
			return ""
		}
	}
	return point
}
