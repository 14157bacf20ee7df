package admincmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func authorityCommand() *cobra.Command {
	cmd := cli.NewGroup("authority", "Manage the authority that issues the cluster's certificates")
	cmd.AddCommand(authorityReplaceCommand())
	return cmd
}

func authorityReplaceCommand() *cobra.Command {
	a := &target.Master{}
	var force, asJSON bool
	cmd := &cobra.Command{
		Use: "replace", Short: "Replace the certificate authority, after a master's disk was stolen",
		Long: `Replaces the cluster's certificate authority and gives all servers and mounts new certificates. This
takes about three minutes, and files stay in use. Afterwards the cluster accepts nothing that was made with the old
authority, or with any other secret on a master's disk. First shut out the stolen machine with 'lcfs server remove'.

The command begins only if all servers and mounts answer; --force goes on without the missing ones. A machine that has
nothing mounted at the time has to join again with a new token, for each of its volumes. If the command is
interrupted, run it again to resume. Run this on a master.`,
		Example: "  lcfs authority replace\n  lcfs authority replace --force --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			const what, again = "replace the authority",
				"run the command again to resume; --force leaves out the servers and mounts that it waits for"
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			if force {
				const risk = "Servers and mounts that do not answer are shut out, with their replicas, until they join again."
				if err := cli.ConfirmRisk(cmd, risk); err != nil {
					return err
				}
			}
			stream, err := c.ReplaceAuthority(cmd.Context(), &wire.ReplaceAuthorityRequest{Force: force})
			if err != nil {
				return cli.Fail(what, wire.FromStatus(err), "")
			}
			var last []string
			for {
				p, err := stream.Recv()
				switch err = wire.FromStatus(err); {
				case cmd.Context().Err() != nil:
					return cli.Fail(what, errors.New("interrupted"), again)
				case lcfs.KindOf(err) == lcfs.Unavailable:
					return cli.Fail(what, err, again)
				case lcfs.KindOf(err) == lcfs.Invalid:
					return cli.Fail(what, err, "start or remove these servers and mounts, or leave them out with --force")
				case err != nil:
					return cli.Fail(what, err, "")
				case p.Done && asJSON:
					leftOut := append([]string{}, p.Without...)
					return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"left_out": leftOut})
				case p.Done:
					for _, name := range p.Without {
						fmt.Fprintf(os.Stderr, "%s is left out, and has to join again with a new token\n", name)
					}
					_, err = fmt.Fprintln(cmd.OutOrStdout(),
						"The cluster has another authority. Back up the masters now: earlier backups are of no use any more.")
					return err
				case len(p.Without) > 0 && !slices.Equal(p.Without, last):
					fmt.Fprintf(os.Stderr, "waiting for %s\n", strings.Join(p.Without, ", "))
				}
				last = p.Without
			}
		},
	}
	a.DeclareFlags(cmd)
	cli.DeclareYes(cmd)
	cmd.Flags().BoolVar(&force, "force", false,
		"go on without servers and mounts that do not answer or get no new certificate in time; they have to join again")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
