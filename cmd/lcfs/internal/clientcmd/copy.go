package clientcmd

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/internal/platform"
	"lcfs/internal/units"
)

const aboutPlaces = `TARGET is the name of the copy, so the same command can run again; it then skips the files with equal size and
time. The copies go into TARGET if it ends in a slash or is '.', if there are several, or if a file meets a directory.
Missing directories are created, and nothing is deleted.

A file appears when it is complete, with its time and permissions. A file that replaces another keeps that one's owner and
permissions. Symbolic links are copied as links, except on Windows. The command names each file that it leaves out, goes
on, and ends with 1.`

// maxListed is the number of left-out names that the JSON has.
const maxListed = 10_000

// copyRun is one run of get or put.
type copyRun struct {
	volumeFlags
	ignoreTimes, asJSON bool
	counts              transfer.Counts
	leftOut             []leftOut
}

type leftOut struct {
	Path string `json:"path"`
	Why  string `json:"why"`
}

func (r *copyRun) declare(cmd *cobra.Command) {
	r.volumeFlags.declare(cmd)
	cmd.Flags().BoolVar(&r.ignoreTimes, "ignore-times", false, "also copy the files with equal size and time")
	cmd.Flags().BoolVar(&r.asJSON, "json", false, "print JSON")
	cmd.Flags().BoolP("recursive", "r", true, "copy directories with their content, as always")
	_ = cmd.Flags().MarkHidden("recursive") // the flag exists
}

// splitArgs returns the sources, and the target, which is "." if there is only one argument.
func splitArgs(args []string) (sources []string, target string) {
	if len(args) == 1 {
		return args, "."
	}
	return args[:len(args)-1], args[len(args)-1]
}

// runCopy shows the progress and the result of a copy.
func (r *copyRun) runCopy(ctx context.Context, cmd *cobra.Command, target string,
	run func(transfer.Options) error) error {
	began := time.Now()
	end := cli.ShowProgress(ctx, cmd.ErrOrStderr(), func() string { return r.describeProgress(time.Since(began)) })
	err := run(transfer.Options{IgnoreTimes: r.ignoreTimes, System: platform.System, Counts: &r.counts,
		LeaveOut: func(path string, why error) {
			cli.NewProgressLine(cmd.ErrOrStderr()).Clear()
			cmd.PrintErrf("lcfs: %s is left out: %s\n", cli.Escape(path), cli.EscapeMessage(cli.Reason(why)))
			if len(r.leftOut) < maxListed {
				r.leftOut = append(r.leftOut, leftOut{path, cli.Reason(why)})
			}
		}})
	if end(); err != nil {
		return explainPath(cmd.Name(), err)
	}
	copied, unchanged, left := r.counts.Copied.Load(), r.counts.Unchanged.Load(), r.counts.LeftOut.Load()
	if r.asJSON {
		err = cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"copied": copied, "bytes": r.counts.Bytes.Load(),
			"unchanged": unchanged, "left_out": left, "names_left_out": append([]leftOut{}, r.leftOut...)})
	}
	result := fmt.Sprintf("%s (%s) copied to %s, %d unchanged", units.Count(copied, "file"),
		cli.Size(uint64(r.counts.Bytes.Load())), target, unchanged)
	if left > 0 {
		return &cli.Failure{What: cmd.Name(), Why: fmt.Sprintf("%s, %d not copied", result, left),
			Remedy: "mend the causes above, and run the command again", Status: cli.ExitFailure}
	}
	if !r.asJSON && term.IsTerminal(int(os.Stderr.Fd())) {
		cli.PrintSuccess(cmd, "%s", result)
	}
	return err
}

func (r *copyRun) describeProgress(took time.Duration) string {
	sent, begun := uint64(r.counts.Sent()), uint64(r.counts.Begun.Load())
	line := fmt.Sprintf("%d copied, %d unchanged, %s at %s/s", r.counts.Copied.Load(), r.counts.Unchanged.Load(),
		cli.Size(sent), cli.Size(uint64(float64(sent)/took.Seconds())))
	if begun > sent+1<<20 {
		line += ", at least " + cli.Size(begun-sent) + " to go"
	}
	return line
}
