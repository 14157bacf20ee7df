package servercmd

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/disk"
	"lcfs/pkg/wire"
)

func backupCommand() *cobra.Command {
	a := &target.Master{}
	cmd := &cobra.Command{
		Use: "backup [FILE]", Short: "Back up the masters' metadata",
		Long: `Writes the masters' metadata to FILE or to stdout: names, the places of chunks, and settings, but not
the content of files. The backup is encrypted: only the key that made the volume opens it. 'lcfs restore' brings back a
cluster that has lost all its masters. Each master also writes a daily backup into its own data directory; this command
makes one that you can keep elsewhere. For a week, the cluster keeps the chunks that the newest backup needs. Run this
on a master. Exit status 3: the backup is saved but may be old, because this master knows no leader.`,
		Example: "  lcfs backup /mnt/elsewhere/lcfs.backup\n  lcfs backup | ssh host 'cat > lcfs.backup'",
		Args:    cli.ArgsBetween(0, 1, "at most one FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			what, place, saved := "back up", "/proc/self/fd/1", "the standard output"
			store := func(write func(io.Writer) error) error { return write(cmd.OutOrStdout()) }
			if len(args) == 1 {
				what, place, saved = "back up to "+args[0], filepath.Dir(args[0]), "the file "+args[0]
				if info, err := os.Stat(args[0]); err == nil && info.IsDir() {
					return cli.Fail(what, errors.New("it is a directory"),
						"name a FILE for the masters' metadata; 'lcfs snapshot create' keeps the present state of your files, and cp -a or rsync copies them elsewhere")
				}
				if err := settings.RefuseUnmountedDisk(place); err != nil {
					return cli.Fail(what, err, "")
				}
				store = func(write func(io.Writer) error) error { return cli.WithoutPath(disk.Rewrite(args[0], write)) }
			}
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			if len(args) == 0 && term.IsTerminal(int(os.Stdout.Fd())) {
				return cli.UsageError(cmd, "a backup is not for the terminal: name a FILE")
			}
			if point := a.OwnMountAround(cmd.Context(), place); point != "" {
				return cli.Fail(what, errors.New(point+" is the volume of these masters, so the backup would be lost with them"),
					"choose a place outside the volume, best on another machine")
			}
			unheld, err := saveBackup(cmd.Context(), c, store)
			switch {
			case err != nil:
				return cli.Fail(what, err, "")
			case !a.HasLeader(cmd.Context()):
				return &cli.Failure{What: "back up",
					Why: "the backup is saved, but this master knows no leader, so the saved metadata may be old", Status: cli.ExitDegraded,
					Remedy: "if other masters have a leader, run this on one of them"}
			case unheld != "":
				cmd.PrintErrf("lcfs: the backup is saved, but the cluster may erase chunks that it needs: %s; "+
					"repeat it when that has changed\n", cli.Escape(unheld))
			default:
				cli.PrintSuccess(cmd, "The backup of the masters is in %s. It has no contents of files.", saved)
			}
			return nil
		},
	}
	a.DeclareFlags(cmd)
	return cmd
}

// saveBackup passes a master's backup to store, and tells the masters the outcome. unheld says why
// they may not hold the backup's chunks.
func saveBackup(ctx context.Context, c wire.AdminClient,
	store func(func(io.Writer) error) error) (unheld string, err error) {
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
		ctx, cancel := cli.WithPatience(ctx)
		defer cancel()
		if _, err := c.EndBackup(ctx, &wire.EndBackupRequest{Number: number, Saved: err == nil}); err != nil {
			unheld = wire.FromStatus(err).Error()
		}
	}
	return unheld, err
}
