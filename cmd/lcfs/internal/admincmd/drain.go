package admincmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func drainCommand() *cobra.Command {
	a := &target.Master{}
	cmd := &cobra.Command{
		Use: "drain SERVER", Short: "Take a master or a chunkserver out of the cluster for good",
		Long: `Takes a server out of the cluster for good. A chunkserver's chunks are first copied to the other
chunkservers, while files stay readable and writable. If the command is interrupted, the server stays in the cluster;
run the command again to resume. Once the command has returned, stop the server and remove its data: the masters
refuse it from then on. Tokens for several machines end, because its machine may know one. The machine can join again
with a new token, an empty directory and another name. Run this on a master.`,
		Example: "  lcfs drain chunkserver-2", Args: cli.ExactArgs(1, "one SERVER, as 'lcfs status' names it"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			stream, err := c.Drain(cmd.Context(), &wire.DrainRequest{Server: args[0]})
			if err != nil {
				return explainDrainFailure(args[0], wire.FromStatus(err))
			}
			line := cli.NewProgressLine(cmd.ErrOrStderr())
			for {
				p, err := stream.Recv()
				line.Clear()
				if err != nil {
					return explainDrainFailure(args[0], wire.FromStatus(err))
				}
				if p.Done {
					fmt.Fprintf(cmd.OutOrStdout(), "%s has left the cluster: stop it, as a service with 'systemctl disable --now', and remove its data\n", args[0])
					return nil
				}
				line.Show("%d chunks to copy", p.Left)
			}
		},
	}
	a.DeclareFlags(cmd)
	return cmd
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
