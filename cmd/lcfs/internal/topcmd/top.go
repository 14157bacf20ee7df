package topcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/top"
	"lcfs/pkg/wait"
)

// patience is the time for one report. A mount needs 3 s for the sample and 3 s for the leader at
// most, and a takeover takes some seconds.
const patience = 15 * time.Second

// Commands returns the command top.
func Commands() []*cobra.Command {
	var once, asJSON bool
	cmd := &cobra.Command{
		Use: "top [MOUNTPOINT]", Short: "Show the busiest programs and directories of a mount, and why they wait",
		Long: `Shows the busiest programs and directories of a mount, anew every 2 seconds, until you press q or Ctrl-C. WAIT is the
time that their calls wait in each second. CAUSE is the main reason: the masters, the chunkservers, another mount's
lease, a lock, or free space. Calls that the kernel answers from its caches do not count.

A third table has the directories that mounts compete for, in the whole volume. The last line gives the remedy for the
longest wait.

Root sees all programs. Other users see their own programs, and the paths that they may look up. Without MOUNTPOINT,
the command shows the mount of the working directory, or the only one. With --json and without --once, it prints one
line for each sample.`,
		Example: "  lcfs top /mnt/team\n  lcfs top --once --json", Args: cli.ArgsBetween(0, 1, "at most one MOUNTPOINT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			point, err := target.FindTop(args...)
			if err != nil {
				return err
			}
			ctx, w := cmd.Context(), cmd.OutOrStdout()
			switch {
			case once && asJSON:
				return showOnce(ctx, point, func(r *top.Report) error { return cli.PrintJSON(w, r) })
			case once:
				return showOnce(ctx, point, func(r *top.Report) error { return printReport(w, r) })
			case asJSON:
				return showEach(ctx, point, func(r *top.Report) error { return json.NewEncoder(w).Encode(r) })
			case isTerminal(w):
				return showOnScreen(ctx, w, point)
			}
			return showEach(ctx, point, func(r *top.Report) error {
				defer fmt.Fprintln(w)
				return printReport(w, r)
			})
		},
	}
	cmd.Flags().BoolVar(&once, "once", false, "print one sample of 2 seconds, and end")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return []*cobra.Command{cmd}
}

func printReport(w io.Writer, r *top.Report) error {
	for _, line := range layOut(r, sizeOf(w).withoutHeight()) {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}

// showEach shows samples until ctx ends, which is no error.
func showEach(ctx context.Context, point string, show func(*top.Report) error) error {
	for {
		err := showOnce(ctx, point, show)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func showOnce(ctx context.Context, point string, show func(*top.Report) error) error {
	r, err := sample(ctx, point)
	if err != nil {
		return explainFailure(point, err)
	}
	r.Mount = point
	r.Remedy = chooseRemedy(r)
	for i := range r.Programs {
		if p := &r.Programs[i]; p.UID >= 0 {
			p.User = cli.UserName(int(p.UID))
		}
	}
	r.FillLists()
	return show(r)
}

var errNoAnswer = errors.New("the mount's process does not answer")

// sample is fs.SampleMount, but also returns if the mount hangs.
func sample(ctx context.Context, point string) (*top.Report, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var r *top.Report
	done := make(chan error, 1)
	go func() {
		var err error
		r, err = fs.SampleMount(ctx, point)
		done <- err
	}()
	late := make(chan struct{})
	defer wait.AfterFunc(patience, func() { close(late) }).Stop()
	select {
	case err := <-done:
		return r, err
	case <-late:
		return nil, errNoAnswer
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func explainFailure(point string, err error) error {
	what := "watch " + point
	switch {
	case errors.Is(err, errNoAnswer):
		return cli.Fail(what, err, "it is stopped, or too many calls wait there: see 'lcfs status' and the mount's log")
	case errors.Is(err, unix.EACCES):
		return target.ExplainRefusedQuery(what, point)
	case errors.Is(err, unix.ENOTCONN), errors.Is(err, unix.ECONNABORTED):
		return target.NoAnswerError(point, point)
	case errors.Is(err, unix.ENODATA), errors.Is(err, unix.ENOTSUP), errors.Is(err, unix.ENOENT):
		if _, err := target.FindTop(point); err != nil {
			return cli.Fail(what, errors.New("it has been unmounted"), "")
		}
		return cli.Fail(what, errors.New("the mount runs a release without this command"),
			"upgrade it with "+cli.QuoteCommand("lcfs mount --replace", point))
	}
	return cli.Fail(what, err, "")
}
