package main

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/pkg/wire"
)

func scrubCommand() *cobra.Command {
	a := &admin{}
	cmd := &cobra.Command{
		Use: "scrub", Short: "Read everything back from the disks now",
		Long: `Makes every chunkserver read all its replicas from disk and compare them with the committed data.
Damaged replicas are repaired from intact ones. Chunkservers also scrub by themselves, every two weeks. Run this on a
master.

Exit status 0: all replicas are intact; 3: some replicas could not be reached; 4: some replicas were damaged.`,
		Example: "  lcfs scrub", Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, done, err := a.local()
			if err != nil {
				return err
			}
			defer done()
			stream, err := c.Scrub(cmd.Context(), &wire.ScrubRequest{})
			if err != nil {
				return fail("scrub", wire.FromStatus(err), "")
			}
			began := time.Now()
			for {
				p, err := stream.Recv()
				if err != nil {
					return fail("scrub", wire.FromStatus(err), "run it again")
				}
				if term.IsTerminal(int(os.Stderr.Fd())) {
					showScrub(cmd.ErrOrStderr(), p, time.Since(began))
				}
				if p.Done {
					fmt.Fprintf(cmd.OutOrStdout(), "%d copies of chunks read, %s: %d damaged, %d not reached\n", p.Read,
						size(p.Bytes), p.Damaged, p.Unreachable)
					return scrubExitError(p)
				}
			}
		},
	}
	a.flags(cmd)
	return cmd
}

// showScrub redraws the progress line.
func showScrub(w io.Writer, p *wire.ScrubProgress, took time.Duration) {
	fmt.Fprintf(w, "\r%3d%%  %d of %d copies, %s, %d damaged%s\x1b[K", 100*p.Read/max(p.Total, 1), p.Read, p.Total,
		size(p.Bytes), p.Damaged, remaining(took, p.Read, p.Total))
	if p.Done {
		fmt.Fprint(w, "\r\x1b[K")
	}
}

// remaining estimates the time left from the progress so far. It returns "" in the first seconds,
// when an estimate would be unreliable.
func remaining(took time.Duration, done, all uint64) string {
	if took < 3*time.Second || done == 0 || done >= all {
		return ""
	}
	return ", " + about(time.Duration(float64(took)/float64(done)*float64(all-done))) + " left"
}

func scrubExitError(p *wire.ScrubProgress) error {
	switch {
	case p.Damaged > 0:
		return &failure{what: "scrub", why: "damaged copies", remedy: "they are being repaired: see 'lcfs status'",
			status: exitDamaged}
	case p.Unreachable > 0:
		return &failure{what: "scrub", why: "some copies could not be reached", remedy: "see 'lcfs status'",
			status: exitDegraded}
	}
	return nil
}
