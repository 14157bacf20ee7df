package admincmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/retention"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

func snapshotScheduleCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "schedule [KEY=VALUE… | off | on]", Short: "Show or change the schedule of automatic snapshots",
		Long: `Shows or changes the schedule of automatic snapshots. hourly=24 daily=7 weekly=6 takes a snapshot
every hour, and keeps the last snapshot of each of the last 24 hours, 7 days and 6 weeks. With hourly=0 the masters
take one snapshot a day. dir is the name under which every directory shows its snapshots; mounts use a new name within
a minute. 'off' stops the schedule; the existing snapshots stay until you delete them or the disks run full. 'on'
starts it with its earlier numbers. One of these three above 0 starts it, too, with the earlier values of the others.

recent=60 also keeps a snapshot of each of the last 60 minutes with changes; the most is 120. These go first when room
is short, and are never 'latest'. recent=0 deletes them all at once, and takes no more.

To change the schedule, run this on a master. If the change deletes snapshots, the command says how many, and asks at a
terminal. 'lcfs set protect=7d' keeps all snapshots of 7 days, even on full disks.`,
		Example: "  lcfs snapshot schedule\n  lcfs snapshot schedule hourly=48 daily=30\n  lcfs snapshot schedule off\n" +
			"  lcfs snapshot schedule on\n  lcfs snapshot schedule recent=0",
		Args: cli.ArgsBetween(0, 5, "KEY=VALUE, 'off' or 'on'"),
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
			return printSchedule(cmd, r.Schedule, asJSON)
		},
	}
	declareClientFlags(cmd, a, &asJSON)
	cli.DeclareYes(cmd)
	return cmd
}

// printSchedule keeps the one line on stdout that scripts read, and says the rest on stderr.
func printSchedule(cmd *cobra.Command, s map[string]string, asJSON bool) error {
	count := func(key string) uint32 {
		n, _ := strconv.ParseUint(s[key], 10, 32) // the leader has written the number
		return uint32(n)
	}
	rule := retention.Rule{Hourly: count("hourly"), Daily: count("daily"), Weekly: count("weekly")}
	reach := rule.Reach()
	if asJSON {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"recent": count("recent"), "hourly": rule.Hourly,
			"daily": rule.Daily, "weekly": rule.Weekly, "dir": s["dir"], "reach_seconds": int64(reach.Seconds())})
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "hourly=%s daily=%s weekly=%s dir=%s\n", s["hourly"], s["daily"],
		s["weekly"], cli.Escape(s["dir"]))
	if !hasSnapshotsToKeep(s) {
		cmd.PrintErrln("The schedule is off: the masters take no snapshots, and no recent ones.")
		return err
	}
	least := units.Count(int(reach/time.Hour), "hour")
	if reach >= 2*units.Day {
		least = units.Count(int(reach/units.Day), "day")
	}
	cmd.PrintErrf("Once the schedule has run that long, it always reaches back at least %s.\n", least)
	cmd.PrintErrf("recent=%d: so many of the last minutes with changes have a snapshot, too.\n", count("recent"))
	return err
}

var scheduleNumbers = []string{"hourly", "daily", "weekly"}

func changeSchedule(cmd *cobra.Command, a *target.Master, args []string) error {
	on, isSwitch := units.ParseSwitch(args[0])
	if isSwitch = isSwitch && len(args) == 1; isSwitch && on {
		args = nil
	} else if isSwitch {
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
	old, err := previewRetention(cmd, c, nil)
	if err != nil {
		return explainRefusedSchedule(cmd, values, err)
	}
	if len(args) == 0 || hasSnapshotsToKeep(values) && !hasSnapshotsToKeep(old.Schedule) {
		if addEarlierNumbers(values, old); !hasSnapshotsToKeep(values) {
			return &cli.Failure{What: "start the schedule", Why: "the masters do not know its earlier numbers",
				Remedy: "give them, as in 'lcfs snapshot schedule hourly=24 daily=7 weekly=6'", Status: cli.ExitFailure}
		}
	}
	if err := confirmSchedule(cmd, c, values); err != nil {
		return explainRefusedSchedule(cmd, values, err)
	}
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	if _, err := c.ScheduleSnapshots(ctx, &wire.ScheduleSnapshotsRequest{Values: values}); err != nil {
		return explainRefusedSchedule(cmd, values, wire.FromStatus(err))
	}
	cli.PrintSuccess(cmd, "The schedule now has %s.", formatAssignments(values))
	return nil
}

func hasSnapshotsToKeep(schedule map[string]string) bool {
	return slices.ContainsFunc(scheduleNumbers, func(key string) bool {
		n, _ := strconv.Atoi(schedule[key])
		return n > 0
	})
}

// addEarlierNumbers completes the values that start a schedule. A missing number would stay 0, and
// the leader would delete the snapshots that the schedule had kept for it.
func addEarlierNumbers(values map[string]string, old *wire.ListSnapshotsReply) {
	for _, key := range scheduleNumbers {
		if _, given := values[key]; !given {
			values[key] = cmp.Or(old.ScheduleBeforeOff[key], old.Schedule[key])
		}
	}
}

func explainRefusedSchedule(cmd *cobra.Command, values map[string]string, err error) error {
	const what = "change the schedule"
	if lcfs.KindOf(err) == lcfs.Invalid {
		meant := settings.SuggestAssignment(cmd, values, settings.OfSchedule)
		return &cli.Failure{What: what, Why: cli.Reason(err), Status: cli.ExitUsage, Cause: err,
			Remedy: cmp.Or(meant, "see 'lcfs snapshot schedule --help'")}
	}
	return cli.Fail(what, err, "")
}

// previewRetention returns the schedule, and the number of snapshots that a change would delete.
func previewRetention(cmd *cobra.Command, c wire.AdminClient,
	change *wire.RetentionChange) (*wire.ListSnapshotsReply, error) {
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	r, err := c.ListSnapshots(ctx, &wire.ListSnapshotsRequest{Change: change})
	return r, wire.FromStatus(err)
}

// confirmSchedule asks before the schedule deletes snapshots, or keeps fewer.
func confirmSchedule(cmd *cobra.Command, c wire.AdminClient, values map[string]string) error {
	old, err := previewRetention(cmd, c, &wire.RetentionChange{Schedule: values})
	if err != nil {
		return err
	}
	fewer, off := false, true
	for _, key := range scheduleNumbers {
		before, _ := strconv.Atoi(old.Schedule[key])
		n, err := strconv.Atoi(strings.TrimSpace(values[key]))
		falls := err == nil && n >= 0 && n < before
		fewer, off = fewer || falls, off && cmp.Or(values[key], old.Schedule[key]) == "0"
	}
	var risks []string
	switch {
	case fewer && off:
		risks = append(risks, "The masters will take no more snapshots, so later work cannot be brought back.")
	case fewer:
		risks = append(risks, "The masters will keep no scheduled snapshots beyond the new numbers.")
	}
	return confirmRetention(cmd, old.GetDoomed(), risks)
}

// confirmRetention is cli.ConfirmRisk for a change that deletes some snapshots, and may have other
// risks. It gives their number even if it does not ask.
func confirmRetention(cmd *cobra.Command, doomed uint32, risks []string) error {
	if doomed > 0 {
		warning := "This change deletes " + units.Count(int(doomed), "snapshot") + " for good."
		if risks = append(risks, warning); !cli.WillAsk(cmd) {
			cli.PrintWarning(cmd, "%s", warning)
		}
	}
	if len(risks) == 0 {
		return nil
	}
	return cli.ConfirmRisk(cmd, strings.Join(risks, " "))
}
