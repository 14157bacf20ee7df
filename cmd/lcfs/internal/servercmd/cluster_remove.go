package servercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

func clusterRemoveCommand() *cobra.Command {
	a := &target.Master{}
	var force, asJSON bool
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Take a machine out of the cluster, whether it runs or not",
		Long: `Takes a machine out of the cluster for good: its chunkserver, its master and its mounts. NAME is the
machine's name or address, as 'lcfs status' shows it. If the chunkserver runs, its chunks are copied to other machines
first. If it is dead, they are repaired from their other replicas. Files stay readable and writable. If too few machines
stay for all replicas of a running one, a script needs --yes.

Run this on a master. It shows its plan first, and says in the end what remains to do. If it is interrupted, run it
again. Tokens for several machines end, because the machine may know one.`,
		Example: "  lcfs cluster remove c\n  lcfs cluster remove 10.0.0.3 --yes --json",
		Args:    cli.ExactArgs(1, "the NAME of one machine, as 'lcfs status' has it ('lcfs cluster leave' needs none)"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			r, err := removeMachine(cmd, c, args[0], force)
			if err != nil {
				return suggestResume(cli.Fail("remove machine "+args[0], err, ""))
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), r)
			}
			if len(r.Servers) == 0 {
				cli.PrintSuccess(cmd, "Machine %s is out of the cluster already.", r.Machine)
			} else {
				cli.PrintSuccess(cmd, "Machine %s is out of the cluster.", r.Machine)
			}
			printList(cmd, r.Remaining...)
			return nil
		},
	}
	a.DeclareFlags(cmd)
	cli.DeclareYes(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "go on even if a dead machine may have the only replica of some chunks")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// printList prints the items of a plan, or advice, on stderr.
func printList(cmd *cobra.Command, items ...string) {
	for _, item := range items {
		cmd.PrintErrln("- " + cli.EscapeMessage(item))
	}
}

// confirmRisk is cli.ConfirmRisk. If the risk is grave, a script has to agree, too, with --yes.
func confirmRisk(cmd *cobra.Command, risk string, grave bool) error {
	yes, _ := cmd.Flags().GetBool("yes")
	if grave && !yes && !cli.CanAsk() {
		cmd.PrintErrln(cli.EscapeMessage(risk))
		return lcfs.WithRemedy(errors.New("there is no terminal at which to ask, and nothing has changed"), "agree with --yes")
	}
	return cli.ConfirmRisk(cmd, risk)
}

// removeMachine plans the removal of a machine, asks, and takes the machine's servers out.
func removeMachine(cmd *cobra.Command, c wire.AdminClient, name string, force bool) (*removal, error) {
	s, err := awaitSettledStatus(cmd, c, name)
	if err != nil {
		return nil, err
	}
	r, err := planRemoval(s, name, force)
	if err != nil || len(r.Servers) == 0 {
		return r, err
	}
	cmd.PrintErrf("To take machine %s out:\n", cli.Escape(name))
	for _, step := range r.Servers {
		printList(cmd, step.description)
	}
	printList(cmd, r.warnings...)
	if err := confirmRisk(cmd, r.risk, r.fewer); err != nil {
		return nil, err
	}
	for i, step := range r.Servers {
		if step.Action == actionDrain {
			err = target.DrainServer(cmd, c, &wire.DrainRequest{Server: step.Name, Fewer: r.fewer})
		} else {
			r.Servers[i].Lost, err = removeServer(cmd.Context(), c, step.Name, force)
		}
		if err != nil {
			return nil, err
		}
		if lost := r.Servers[i].Lost; lost > 0 {
			r.advise("The cluster has lost %s: 'lcfs verify MOUNTPOINT' names the files.", units.Count(lost, "chunk"))
		}
	}
	return r, nil
}

func removeServer(ctx context.Context, c wire.AdminClient, name string, force bool) (lost uint64, err error) {
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	reply, err := c.Remove(ctx, &wire.RemoveRequest{Name: name, Force: force})
	if lcfs.KindOf(wire.FromStatus(err)) == lcfs.NotFound { // a client without a key goes with its chunkserver
		return 0, nil
	}
	return reply.GetLost(), cli.Fail("remove "+name, wire.FromStatus(err), "run the command again")
}

// awaitSettledStatus returns the leader's status, once the leader knows which chunkservers live.
// Until then, it counts replicas on servers that may be gone.
func awaitSettledStatus(cmd *cobra.Command, c wire.AdminClient, machine string) (*status.Cluster, error) {
	const limit, poll = 2 * time.Minute, 500 * time.Millisecond
	said := false
	for began := time.Now(); ; {
		s, err := fetchStatus(cmd.Context(), c)
		if lcfs.KindOf(err) == lcfs.Unauthenticated {
			return nil, lcfs.WithRemedy(errors.New("this machine's master is out of the cluster"),
				"run this on another master, or start over here with 'lcfs cluster leave'")
		} else if err != nil {
			return nil, err
		}
		on, _ := s.FindServersOn(machine)
		silent := slices.IndexFunc(s.Chunkservers, func(c status.Chunkserver) bool {
			return c.State == status.Suspect || c.State == status.Unknown
		})
		switch {
		case s.Leaderless != nil && time.Since(began) > cli.Patience:
			return nil, lcfs.WithRemedy(errors.New("this machine's master reaches no leader"),
				"see 'lcfs status'; if this machine is out already, 'lcfs cluster leave' lets it start over")
		case s.Leaderless != nil:
		case silent < 0 || len(on) == 0:
			return s, nil
		case time.Since(began) > limit:
			return nil, lcfs.WithRemedy(fmt.Errorf("the leader cannot tell whether %s runs", s.Chunkservers[silent].Name()),
				"see 'lcfs status', and run this again")
		case !said:
			cmd.PrintErrf("Waiting until the leader knows whether %s runs.\n", cli.Escape(s.Chunkservers[silent].Name()))
			said = true
		}
		if err := wait.Sleep(cmd.Context(), poll); err != nil {
			return nil, err
		}
	}
}

// fetchStatus returns the leader's status, or else the view of the master that it asks.
func fetchStatus(ctx context.Context, c wire.AdminClient) (*status.Cluster, error) {
	b, err := membership.FetchStatus(ctx, c, true)
	if err != nil {
		return nil, wire.FromStatus(err)
	}
	s := status.New()
	return s, json.Unmarshal(b, s)
}
