package admincmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/wire"
)

func drainCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "drain SERVER", Short: "Take a master or a chunkserver out of the cluster for good",
		Long: `Takes a server out of the cluster for good. A chunkserver's chunks are first copied to the other
chunkservers, while files stay readable and writable. If the command is interrupted, the server stays in the cluster;
run the command again to resume. Once the command has returned, stop the server and remove its data: the masters
refuse it from then on. Tokens for several machines end, because its machine may know one. Run this on a master.

'lcfs cluster remove NAME' takes out all servers of a machine. Once they are all out, 'lcfs cluster leave' on that
machine stops them and deletes their data, so that it can join again.`,
		Example: "  lcfs drain chunkserver-2", Args: cli.ExactArgs(1, "one SERVER, as 'lcfs status' names it"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			if err := confirmRemoval(cmd, a, args[0], args[0]+" leaves the cluster for good. A restart needs no drain."); err != nil {
				return err
			}
			if err := target.DrainServer(cmd, c, &wire.DrainRequest{Server: args[0]}); err != nil {
				return suggestMachine(cmd.Context(), a, args[0], err)
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"name": args[0]})
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s has left the cluster: stop it, as a service with 'systemctl disable --now', and remove its data\n", args[0])
			return nil
		},
	}
	a.DeclareFlags(cmd)
	cli.DeclareYes(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
