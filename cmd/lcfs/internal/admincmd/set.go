package admincmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func setCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "set [KEY=VALUE…]", Short: "Show or change settings of the cluster",
		Long:    "Shows the settings of the cluster, or changes some for good. At a terminal, the command asks before it lowers safety. Run this on a master.\n\n" + settingsHelp(),
		Example: "  lcfs set\n  lcfs set replicas=3\n  lcfs set coding=on coding-after=7d\n  lcfs set coding=off\n  lcfs set protect=7d",
		Args:    cli.ArgsBetween(0, 10, "KEY=VALUE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			values, err := settings.ParseAssignments(cmd, args, settings.OfCluster)
			if err != nil {
				return err
			}
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			if err := confirmSettings(cmd, c, values); err != nil {
				return err
			}
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			r, err := c.Set(ctx, &wire.SetRequest{Values: values})
			if err != nil {
				return explainRefusedSettings(cmd, values, wire.FromStatus(err))
			}
			switch {
			case asJSON:
				return json.NewEncoder(cmd.OutOrStdout()).Encode(r.Values)
			case len(args) > 0:
				cli.PrintSuccess(cmd, "The cluster now has %s.", formatAssignments(values))
				announceCoding(ctx, cmd.OutOrStdout(), c, values, r.Values)
				return nil
			case len(r.Values) == 0:
				return cli.Fail("show the settings", errors.New("the master runs lcfs 0.1"), "run this version of lcfs on it")
			}
			t := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			for _, s := range settings.OfCluster {
				if value, ok := r.Values[s.Name]; ok { // an older master has fewer settings
					fmt.Fprintf(t, "%s=%s\t%s\n", s.Name, value, s.Meaning)
				}
			}
			return t.Flush()
		},
	}
	a.DeclareFlags(cmd)
	cli.DeclareYes(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print all settings as JSON")
	return cmd
}

// confirmSettings asks before a change that lowers safety.
func confirmSettings(cmd *cobra.Command, c wire.AdminClient, values map[string]string) error {
	if len(values) == 0 || !cli.WillAsk(cmd) {
		return nil
	}
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	old, err := c.Set(ctx, &wire.SetRequest{})
	if err != nil {
		return explainRefusedSettings(cmd, values, wire.FromStatus(err))
	}
	if risks := listRisks(old.Values, values); len(risks) > 0 {
		return cli.ConfirmRisk(cmd, strings.Join(risks, " "))
	}
	return nil
}

// listRisks returns a sentence for each new value that is less safe than the old one.
func listRisks(old, values map[string]string) (risks []string) {
	if n, falls := findLowerCount(old, values, "replicas"); falls && n == 1 {
		risks = append(risks, "With replicas=1, one failed disk loses files.")
	} else if falls && n > 1 {
		risks = append(risks, fmt.Sprintf("With replicas=%d, files survive the loss of only %s.", n,
			units.Count(n-1, "chunkserver")))
	}
	if n, falls := findLowerCount(old, values, "min-replicas"); falls && n > 0 {
		risks = append(risks, fmt.Sprintf("A write will succeed with only %s.", units.Count(n, "replica")))
	}
	if every, ok := units.ParseDuration(values["backup-every"]); ok && every == 0 && old["backup-every"] != "0s" {
		risks = append(risks, "The masters will write no backups by themselves.")
	}
	if isShorterTime(old, values, "backup-hold") {
		risks = append(risks, "With a shorter backup-hold, the cluster may erase chunks that its backups need.")
	}
	if isShorterTime(old, values, "protect") {
		risks = append(risks, "The cluster may at once delete the snapshots that lose their protection.")
	}
	if strings.EqualFold(strings.TrimSpace(values["two-masters"]), "accept") && old["two-masters"] != "accept" {
		risks = append(risks, "Two masters will count as HEALTHY, although the cluster stops if one fails.")
	}
	return risks
}

// findLowerCount returns the new value of a setting, and whether it is a number below the old one.
func findLowerCount(old, values map[string]string, key string) (int, bool) {
	before, _ := strconv.Atoi(old[key])
	n, err := strconv.Atoi(strings.TrimSpace(values[key]))
	return n, err == nil && n >= 0 && n < before
}

// isShorterTime reports whether the new value of a setting is a time below the old one. "off" is 0.
func isShorterTime(old, values map[string]string, key string) bool {
	before, _ := units.ParseDuration(old[key])
	d, isTime := units.ParseDuration(values[key])
	on, isSwitch := units.ParseSwitch(values[key])
	return (isTime || isSwitch && !on) && d >= 0 && d < before
}

func formatAssignments(values map[string]string) string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		all = append(all, key+"="+strings.TrimSpace(values[key]))
	}
	return strings.Join(all, " ")
}

// explainRefusedSettings adds the remedy to the masters' refusal.
func explainRefusedSettings(cmd *cobra.Command, values map[string]string, err error) error {
	remedy := "'lcfs set --help' says what each means"
	if lcfs.KindOf(err) == lcfs.Invalid {
		return &cli.Failure{What: "change settings", Why: cli.Reason(err), Status: cli.ExitUsage, Cause: err,
			Remedy: cmp.Or(settings.SuggestAssignment(cmd, values, settings.OfCluster), remedy)}
	}
	if lcfs.KindOf(err) == lcfs.VersionMismatch {
		remedy = "run this version of lcfs on all masters; 'lcfs status' shows which ones answer"
	}
	return cli.Fail("change settings", err, remedy)
}

func settingsHelp() string {
	var b strings.Builder
	for _, s := range settings.OfCluster {
		fmt.Fprintf(&b, "  %-13s %s\n", s.Name, s.Meaning)
	}
	return b.String() + `
Erasure coding needs 4 chunkservers with replicas=2, and 5 with replicas=3. A byte then takes 1.5 or 2 bytes on the
disks, and less with more chunkservers. With coding=off the shards become copies again, if there is room for them.

With protect=7d the cluster keeps every scheduled snapshot for 7 days, also those that the schedule would delete. If
the disks fill up, programs get "No space left on device" instead. Beyond about 200 snapshots, the cluster thins them
out evenly. 'lcfs snapshot delete' still works on a master.`
}
