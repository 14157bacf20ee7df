package admincmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func serverCommand() *cobra.Command {
	cmd := cli.NewGroup("server", "Take a single server out, or shut a client out")
	drain := drainCommand()
	drain.Example = "  lcfs server drain chunkserver-2"
	cmd.AddCommand(drain, serverRemoveCommand())
	return cmd
}

func serverRemoveCommand() *cobra.Command {
	a := &target.Master{}
	var force, asJSON bool
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Shut out a server or client that is lost or stolen, at once",
		Long: `Shuts out a chunkserver, a master or a client within seconds, whether it runs or not. The masters
refuse its certificate, close its connections and never reuse its name. A chunkserver's chunks are then repaired from
their other replicas. If the server still works, use 'lcfs drain' instead, which copies the chunks first. 'lcfs
status' shows the names of servers, and with --json the client of each mount. A client's open invitations end with it.
Run this on a master.

'lcfs cluster remove NAME' takes out all servers of a machine.`,
		Example: "  lcfs server remove chunkserver-2\n  lcfs server remove client-5f0c2a9be1d47386 --json",
		Args:    cli.ExactArgs(1, "one NAME, as 'lcfs status' has it"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			if err := confirmRemoval(cmd, a, args[0], describeRemoval(args[0], force)); err != nil {
				return err
			}
			r, err := target.RemoveServer(cmd, c, &wire.RemoveRequest{Name: args[0], Force: force})
			if err != nil {
				ctx, cancel := cli.WithPatience(cmd.Context())
				defer cancel()
				return suggestMachine(ctx, a, args[0],
					cli.Fail("remove "+args[0], wire.FromStatus(err), "see 'lcfs server remove --help'"))
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"name": args[0],
					"role": lcfs.Role(r.Role).String(), "chunks": r.Chunks, "lost": r.Lost, "mounts": r.Mounts})
			}
			what := ""
			switch lcfs.Role(r.Role) {
			case lcfs.RoleMaster:
				what = "; if somebody may have read its disk, run 'lcfs authority replace' too"
			case lcfs.RoleChunkserver:
				what = fmt.Sprintf("; %d chunks are being repaired, %d are lost", r.Chunks-r.Lost, r.Lost)
			case lcfs.RoleClient:
				if what = fmt.Sprintf("; %d mounts of it have ended", r.Mounts); r.Mounts == 0 {
					what = "; nothing was mounted there, so check that the name is right"
				}
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is out%s\n", args[0], what)
			return err
		},
	}
	a.DeclareFlags(cmd)
	cli.DeclareYes(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "go on even if the other live servers lack some of its chunks")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func describeRemoval(name string, force bool) string {
	risk := name + " is shut out for good, and nothing is copied from it first."
	if force {
		risk += " Files whose last replica is there are lost."
	}
	return risk
}

// confirmRemoval asks before a server is taken out. A name that no server has gets its error first.
func confirmRemoval(cmd *cobra.Command, a *target.Master, name, risk string) error {
	if !cli.WillAsk(cmd) {
		return nil
	}
	var s status.Cluster
	b, err := a.Status(cmd.Context())
	if err == nil && json.Unmarshal(b, &s) == nil && s.Leader() != "" && !strings.HasPrefix(name, "client-") &&
		!slices.ContainsFunc(s.ListPlacements(), func(p status.Placement) bool { return string(p.ID) == name }) {
		return nil // the leader refuses the name, or ends the removal of a server that has left
	}
	return cli.ConfirmRisk(cmd, risk)
}

// suggestMachine gives the error for an unknown server a remedy with the name that was meant.
func suggestMachine(ctx context.Context, a *target.Master, name string, err error) error {
	var f *cli.Failure
	if !errors.As(err, &f) || lcfs.KindOf(f.Cause) != lcfs.NotFound {
		return err
	}
	var s status.Cluster
	if b, e := a.Status(ctx); e != nil || json.Unmarshal(b, &s) != nil {
		return err
	}
	var hosts []string
	for _, p := range s.ListPlacements() {
		hosts = append(hosts, p.Host)
	}
	on, _ := s.FindServersOn(name)
	var ids []lcfs.ServerID
	for _, p := range on {
		ids = append(ids, p.ID)
	}
	if len(ids) > 0 {
		f.Remedy = fmt.Sprintf("%s takes out that machine for good, with %s; a reboot needs no command",
			cli.QuoteCommand("lcfs cluster remove", name),
			status.JoinIDs(ids))
	} else if slices.ContainsFunc(s.Mounts, func(m status.Mount) bool { return strings.EqualFold(m.Host, name) }) {
		f.Remedy = "that machine only mounts: 'lcfs key remove LABEL' takes it out, and 'lcfs key list' has the labels"
	} else if !strings.HasPrefix(name, "client") {
		var names []string
		for _, p := range s.ListPlacements() {
			names = append(names, string(p.ID))
		}
		// no "did you mean": the name next to that of a removed server belongs to a healthy one
		f.Remedy += " (the servers are " + strings.Join(names, ", ") + ")"
		if slices.Sort(hosts); len(hosts) > 0 && hosts[0] != hosts[len(hosts)-1] {
			f.Remedy += "; 'lcfs cluster remove' takes out one of the machines " + strings.Join(slices.Compact(hosts), ", ")
		}
	}
	return f
}
