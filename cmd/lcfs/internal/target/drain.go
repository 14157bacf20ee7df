package target

import (
	"errors"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// DrainServer returns when a server has left the cluster. A terminal shows the progress.
func DrainServer(cmd *cobra.Command, c wire.AdminClient, q *wire.DrainRequest) error {
	stream, err := c.Drain(cmd.Context(), q)
	if err != nil {
		return explainDrainFailure(q.Server, wire.FromStatus(err))
	}
	line := cli.NewProgressLine(cmd.ErrOrStderr())
	defer line.Clear()
	for {
		p, err := stream.Recv()
		if err != nil {
			return explainDrainFailure(q.Server, wire.FromStatus(err))
		}
		if p.Done {
			return nil
		}
		line.Show("%d chunks to copy", p.Left)
	}
}

func explainDrainFailure(server string, err error) error {
	const again = "run the command again to resume"
	switch {
	case cli.IsInterrupted(err):
		return cli.Fail("drain "+server, errors.New("interrupted, and the server stays in the cluster"), again)
	case lcfs.KindOf(err) == lcfs.Unavailable:
		return cli.Fail("drain "+server, err, again)
	}
	return cli.Fail("drain "+server, err, "")
}
