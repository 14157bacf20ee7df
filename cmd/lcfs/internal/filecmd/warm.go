package filecmd

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

func warmCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "warm PATH...", Short: "Fetch files into this machine's disk cache",
		Long: `Puts the files at or below each PATH into the mount's disk cache, so that programs read them from this
machine's disk, also after the next mount. The command checks the bytes that the cache has, and fetches the others. It
fetches nothing if the files do not fit, and follows no symbolic link below PATH.

The files stay until newer ones need the room. They are not available offline: the mount still needs the masters.`,
		Example: "  lcfs warm /mnt/team/dataset\n  lcfs warm src vendor --json",
		Args:    cli.ArgsBetween(1, math.MaxInt, "at least one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			jobs, err := groupPathsByMount(cmd.Context(), args)
			if err != nil {
				return err
			}
			var sum fs.WarmReport
			for _, job := range jobs {
				r, err := job.warmPaths(cmd)
				if err != nil {
					return cli.Fail("warm "+job.first, err, warmRemedies[lcfs.KindOf(err)])
				}
				sum.Files, sum.Bytes = sum.Files+r.Files, sum.Bytes+r.Bytes
				sum.Cached, sum.Fetched = sum.Cached+r.Cached, sum.Fetched+r.Fetched
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), sum)
			}
			cli.PrintSuccess(cmd, "The disk cache has %s with %s; %s came from the servers.",
				units.Count(sum.Files, "file"), formatBytes(sum.Cached), formatBytes(sum.Fetched))
			return nil
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

var warmRemedies = map[lcfs.Kind]string{
	lcfs.Unsupported: "unmount, and mount with a size, such as --cache-size 20G",
	lcfs.NoSpace:     "warm fewer files, or mount with a larger --cache-size on a disk with that much room",
	lcfs.IO:          "see 'lcfs cache status' and 'lcfs status'",
	lcfs.Unavailable: "see 'lcfs status'",
	lcfs.Corrupt:     "'lcfs verify PATH' names the damaged files",
}

func formatBytes(n int64) string { return cli.Size(uint64(n)) }

// warmJob has the paths in one mount, which must fit into its cache together.
type warmJob struct {
	process *daemon.Client
	request daemon.Request
	first   string // path, as typed
}

func groupPathsByMount(ctx context.Context, paths []string) (jobs []warmJob, err error) {
	for _, path := range paths {
		resolved, err := filepath.EvalSymlinks(path)
		if err != nil {
			return nil, cli.Fail("warm "+path, cli.WithoutPath(err), "")
		}
		p, q, err := daemon.ServingFile(ctx, resolved)
		if err != nil {
			return nil, target.ExplainNoProcess(path, q, err)
		}
		i := slices.IndexFunc(jobs, func(j warmJob) bool { return j.request.Mount == q.Mount })
		if i < 0 {
			i, jobs = len(jobs), append(jobs, warmJob{p, daemon.Request{Mount: q.Mount, ID: rand.Text()}, path})
		}
		jobs[i].request.Paths = append(jobs[i].request.Paths, []byte(q.Path))
	}
	return jobs, nil
}

func (j *warmJob) warmPaths(cmd *cobra.Command) (fs.WarmReport, error) {
	ctx, cancel := context.WithCancel(cmd.Context())
	watcher, began := *j.process, time.Now() // a Client serves one goroutine
	defer cli.ShowProgress(ctx, cmd.ErrOrStderr(), func() string {
		r, _ := watcher.WarmProgress(ctx, j.request.ID) // Warm reports a failure
		if r.Cached == 0 {
			began = time.Now()
			return formatBytes(r.Bytes) + " found"
		}
		all := max(r.Bytes, r.Cached) // files may have grown
		return fmt.Sprintf("%3d%%  %s of %s%s", 100*r.Cached/all, formatBytes(r.Cached), formatBytes(all),
			cli.DescribeTimeLeft(time.Since(began), uint64(r.Cached), uint64(all)))
	})()
	defer cancel()
	return j.process.Warm(ctx, j.request)
}
