package admincmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func snapshotScheduleCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "schedule [KEY=VALUE… | off]", Short: "Show or change the schedule of automatic snapshots",
		Long: `Shows or changes the schedule of automatic snapshots. hourly=24 daily=7 weekly=4 takes a snapshot
every hour, and keeps the last snapshot of each of the last 24 hours, 7 days and 4 weeks. With hourly=0 the masters
take one snapshot a day. dir is the name under which every directory shows its snapshots; mounts use a new name within
a minute. 'off' stops the schedule; the existing snapshots stay until you delete them or the disks run full. To change
the schedule, run this on a master. 'lcfs set protect=7d' keeps all snapshots of 7 days, even on full disks.`,
		Example: "  lcfs snapshot schedule\n  lcfs snapshot schedule hourly=48 daily=30\n  lcfs snapshot schedule off",
		Args:    cli.ArgsBetween(0, 4, "KEY=VALUE, or 'off'"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				if err := changeSchedule(cmd, a, args); err != nil || !asJSON {
					return err
				}
			}
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			r, err := fetchSnapshots(ctx, a)
			if err != nil {
				return cli.Fail("ask for the schedule", err, "")
			}
			s := r.Schedule
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"hourly": json.Number(s["hourly"]),
					"daily": json.Number(s["daily"]), "weekly": json.Number(s["weekly"]), "dir": s["dir"]})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "hourly=%s daily=%s weekly=%s dir=%s\n", s["hourly"], s["daily"],
				s["weekly"], cli.Escape(s["dir"]))
			return err
		},
	}
	declareClientFlags(cmd, a, &asJSON)
	cli.DeclareYes(cmd)
	return cmd
}

func changeSchedule(cmd *cobra.Command, a *target.Master, args []string) error {
	const what = "change the schedule"
	if on, isSwitch := units.ParseSwitch(args[0]); isSwitch && !on && len(args) == 1 {
		args = []string{"hourly=0", "daily=0", "weekly=0"}
	}
	values, err := settings.ParseAssignments(cmd, args, settings.OfSchedule)
	if err != nil {
		return err
	}
	c, done, err := a.DialLocal()
	if err != nil {
		return err
	}
	defer done()
	if err := confirmSchedule(cmd, c, values); err != nil {
		return cli.Fail(what, err, "")
	}
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	_, err = c.ScheduleSnapshots(ctx, &wire.ScheduleSnapshotsRequest{Values: values})
	switch err = wire.FromStatus(err); {
	case err == nil:
		cli.PrintSuccess(cmd, "The schedule now has %s.", formatAssignments(values))
	case lcfs.KindOf(err) == lcfs.Invalid:
		meant := settings.SuggestAssignment(cmd, values, settings.OfSchedule)
		return &cli.Failure{What: what, Why: cli.Reason(err), Status: cli.ExitUsage, Cause: err,
			Remedy: cmp.Or(meant, "see 'lcfs snapshot schedule --help'")}
	case lcfs.KindOf(err) == lcfs.Unsupported:
		return cli.Fail(what, err, snapshotRemedies[lcfs.Unsupported])
	}
	return cli.Fail(what, err, "")
}

// confirmSchedule asks before the schedule keeps fewer snapshots.
func confirmSchedule(cmd *cobra.Command, c wire.AdminClient, values map[string]string) error {
	if !cli.WillAsk(cmd) {
		return nil
	}
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	old, err := c.ListSnapshots(ctx, &wire.ListSnapshotsRequest{})
	if err != nil {
		return wire.FromStatus(err)
	}
	fewer, off := false, true
	for _, key := range []string{"hourly", "daily", "weekly"} {
		before, _ := strconv.Atoi(old.Schedule[key])
		n, err := strconv.Atoi(strings.TrimSpace(values[key]))
		falls := err == nil && n >= 0 && n < before
		fewer, off = fewer || falls, off && cmp.Or(values[key], old.Schedule[key]) == "0"
	}
	switch {
	case !fewer:
		return nil
	case off:
		return cli.ConfirmRisk(cmd, "The masters will take no more snapshots, so later work cannot be brought back.")
	}
	return cli.ConfirmRisk(cmd, "The masters will delete the scheduled snapshots beyond the new numbers.")
}
