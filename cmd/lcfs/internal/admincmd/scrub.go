package admincmd

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/wire"
)

func scrubCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "scrub", Short: "Read everything back from the disks now",
		Long: `Makes every chunkserver read all its replicas from disk and compare them with the committed data.
Damaged replicas are repaired from intact ones. Chunkservers also scrub by themselves, every two weeks. Run this on a
master.

Exit status 0: each chunk has its replicas, and all are intact; 3: some replicas are missing, or could not be reached;
4: some replicas were damaged, or a chunk has none that can be read.`,
		Example: "  lcfs scrub", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			stream, err := c.Scrub(cmd.Context(), &wire.ScrubRequest{})
			if err != nil {
				return cli.Fail("scrub", wire.FromStatus(err), "")
			}
			began, line := time.Now(), cli.NewProgressLine(cmd.ErrOrStderr())
			for {
				p, err := stream.Recv()
				if err != nil {
					return cli.Fail("scrub", wire.FromStatus(err), "run it again")
				}
				line.Show("%3d%%  %d of %d replicas, %s, %d damaged%s", 100*p.Read/max(p.Total, 1), p.Read, p.Total,
					cli.Size(p.Bytes), p.Damaged, cli.DescribeTimeLeft(time.Since(began), p.Read, p.Total))
				if p.Done {
					line.Clear()
					return cmp.Or(printScrubResult(cmd.OutOrStdout(), p, asJSON), scrubExitError(p))
				}
			}
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printScrubResult(w io.Writer, p *wire.ScrubProgress, asJSON bool) error {
	if asJSON {
		return cli.PrintJSON(w, map[string]any{"read": p.Read, "bytes": p.Bytes, "damaged": p.Damaged,
			"unreachable": p.Unreachable, "missing": p.Missing})
	}
	text := fmt.Sprintf("%d replicas of chunks read, %s: %d damaged, %d not reached", p.Read, cli.Size(p.Bytes),
		p.Damaged, p.Unreachable)
	if p.Missing > 0 {
		text += fmt.Sprintf(", %d missing", p.Missing)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

func scrubExitError(p *wire.ScrubProgress) error {
	switch {
	case p.Damaged > 0:
		return &cli.Failure{What: "scrub", Why: "damaged replicas", Status: cli.ExitDamaged,
			Remedy: "the cluster repairs them where an intact one is left: see 'lcfs status'"}
	case p.Unreachable > 0:
		return &cli.Failure{What: "scrub", Why: "some replicas could not be reached", Remedy: "see 'lcfs status'",
			Status: cli.ExitDegraded}
	case p.Missing > 0:
		return &cli.Failure{What: "scrub", Why: "some chunks lack a replica", Status: cli.ExitDegraded,
			Remedy: "'lcfs status' shows their repair"}
	}
	return nil
}
