package filecmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

func verifyCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "verify PATH", Aliases: []string{"fsck"},
		Short: "Check every replica of a file, or of everything in a directory",
		Long: `Makes every chunkserver read its replicas of the file's chunks from disk, and checks them against the
root that was committed when the data was written. For a directory, the command checks all names and files below it.
It lists the files with bytes that have no intact replica left, and the files that cannot be checked now because no
server with a replica answers. A shard counts as a replica; a chunk with shards is intact if enough of them are.
A chunk wants no more replicas than the cluster has chunkservers, dead ones included.

Exit status 0: all replicas are intact; 3: fewer replicas than wanted can be reached; 4: a replica or a file's record
is damaged, or some bytes have no replica left.`,
		Example: "  lcfs verify /mnt/data/film.mkv\n  lcfs verify /mnt/data\n  lcfs verify /mnt/data/.snapshots/latest", Args: cli.ExactArgs(1, "one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, unread, err := verifyPath(cmd.Context(), args[0])
			if err != nil {
				return cli.Fail("verify "+args[0], err, "")
			}
			if asJSON {
				err = cli.PrintJSON(cmd.OutOrStdout(), v)
			} else {
				_, err = fmt.Fprintf(cmd.OutOrStdout(),
					"%s, %s, %s: %d good, %d damaged, %d not reached\n", units.Count(v.Files, "file"),
					units.Count(v.Chunks, "chunk"), units.Count(v.Good+v.Damaged+v.Missing, "replica"), v.Good, v.Damaged, v.Missing)
				for _, line := range v.Faults {
					fmt.Fprintln(os.Stderr, cli.Escape(line))
				}
			}
			switch {
			case err != nil:
				return err
			case len(v.Lost) > 0:
				return &cli.Failure{What: "verify " + args[0], Why: "some bytes are damaged on every replica, or have none",
					Status: cli.ExitDamaged,
					Remedy: "run it again in a minute, as replicas are repaired from one another; then bring back a disk that had the bytes, or restore the files above"}
			case v.Damaged > 0:
				return &cli.Failure{What: "verify " + args[0], Why: "damaged replicas",
					Remedy: "lcfs reads the intact replicas; see 'lcfs status'", Status: cli.ExitDamaged}
			case unread > 0:
				return &cli.Failure{What: "verify " + args[0], Why: "some files cannot be read",
					Remedy: "see the lines above", Status: cli.ExitDamaged}
			case v.Missing > 0:
				return &cli.Failure{What: "verify " + args[0], Why: "some replicas cannot be reached, or do not exist",
					Remedy: "see 'lcfs status'", Status: cli.ExitDegraded}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// verifyPath checks all replicas below path, with the parallelism that the mount suggests, and
// shows the progress on a terminal. unread counts the names whose inode record cannot be read.
func verifyPath(ctx context.Context, path string) (v fs.Verification, unread int, err error) {
	p, q, err := target.FindFile(ctx, path)
	if err != nil {
		return v, 0, err
	}
	if p.IsCopy {
		return v, 0, target.ErrMountedCopy
	}
	all, err := p.Contents(ctx, q)
	if err != nil {
		return v, 0, err
	}
	v.Files, v.Faults = all.Files, append([]string{}, all.Faults...)
	err = verifyChunks(ctx, p, q, &all, &v)
	if err == nil {
		err = addFilesInChunks(ctx, q, &v, p.DamagedFiles, v.Lost, "has bytes that no replica has right")
	}
	if err == nil {
		err = addFilesInChunks(ctx, q, &v, p.FilesIn, v.Away, "has bytes that cannot be checked now")
	}
	return v, len(all.Faults), err
}

// addFilesInChunks asks the mount which files have bytes in the chunks, and adds a line to v for
// each file.
func addFilesInChunks(ctx context.Context, q daemon.Request, v *fs.Verification,
	listFiles func(context.Context, daemon.Request, []lcfs.ChunkID) ([]string, error),
	chunks []lcfs.ChunkID, what string) error {
	const atOnce = 1 << 15 // chunks in one request, whose size is limited
	named := map[string]bool{}
	for part := range slices.Chunk(chunks, atOnce) {
		files, err := listFiles(ctx, q, part)
		if err != nil {
			return err
		}
		for _, name := range files {
			if !named[name] {
				named[name] = true
				v.Faults = append(v.Faults, filepath.Join(q.Mount, name)+": "+what)
			}
		}
	}
	return nil
}

// verifyChunks has the mount verify all chunks, and adds the results to v.
func verifyChunks(ctx context.Context, p *daemon.Client, q daemon.Request, all *fs.Contents, v *fs.Verification) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var mu sync.Mutex // guards v
	next := 0         // guarded by mu
	began, line := time.Now(), cli.NewProgressLine(os.Stderr)
	defer line.Clear()
	var workers sync.WaitGroup
	for range max(all.AtOnce, 1) {
		workers.Go(func() {
			own := *p // a Client changes when it follows a successor
			mu.Lock()
			defer mu.Unlock()
			for next < len(all.Chunks) && ctx.Err() == nil {
				chunk := all.Chunks[next : next+1]
				next++
				mu.Unlock()
				found, err := own.Verify(ctx, q, chunk)
				mu.Lock()
				if err != nil {
					cancel(err) // the first error counts
					return
				}
				v.Add(found)
				n := len(all.Chunks)
				line.Show("%3d%%  %d of %d chunks, %d damaged%s", 100*v.Chunks/n, v.Chunks, n,
					v.Damaged, cli.DescribeTimeLeft(time.Since(began), uint64(v.Chunks), uint64(n)))
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
