package admincmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/clustersetting"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func setCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "set [KEY=VALUE…]", Short: "Show or change settings of the cluster",
		Long:    "Shows the settings of the cluster, or changes some for good. At a terminal, the command asks before it lowers safety. Run this on a master.\n\n" + settingsHelp(),
		Example: "  lcfs set\n  lcfs set replicas=3\n  lcfs set coding=on coding-after=7d\n  lcfs set coding=off\n  lcfs set compress=on\n  lcfs set protect=7d",
		Args:    cli.ArgsBetween(0, 10, "KEY=VALUE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			values, err := settings.ParseAssignments(cmd, args, settings.OfCluster)
			if err != nil {
				return err
			}
			if _, given := values[clustersetting.Compress.Name]; given {
				return setCompression(cmd, a, values, asJSON)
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
			}
			t := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			for _, s := range clustersetting.All {
				if value, ok := r.Values[s.Name]; ok { // an older master has fewer settings
					fmt.Fprintf(t, "%s=%s\t%s\n", s.Name, s.Format(value), s.Meaning)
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

// setCompression changes the one setting that needs the owner's mount, and no master on this
// machine.
func setCompression(cmd *cobra.Command, a *target.Master, values map[string]string, asJSON bool) error {
	s := clustersetting.Compress
	value, err := s.Parse(values[s.Name])
	if err != nil {
		return explainRefusedSettings(cmd, values, lcfs.E("change settings", lcfs.Invalid, err))
	} else if len(values) > 1 {
		return cli.UsageError(cmd, "expected compress=%s alone: it is the owner's setting, and the others are the operator's",
			value)
	}
	if err := a.SetCompression(cmd.Context(), "", fs.Compression(value)); err != nil {
		return err
	}
	values[s.Name] = value
	if !asJSON {
		cli.PrintSuccess(cmd, "The first volume now has %s.", formatAssignments(values))
		return nil
	}
	if r, err := target.CallOwnMaster(cmd.Context(), a, wire.AdminClient.Set, &wire.SetRequest{}); err == nil {
		values = r.Values
	}
	return json.NewEncoder(cmd.OutOrStdout()).Encode(values)
}

// confirmSettings asks before a change that lowers safety.
func confirmSettings(cmd *cobra.Command, c wire.AdminClient, values map[string]string) error {
	var preview *wire.ListSnapshotsReply
	if protect, given := values[clustersetting.Protect.Name]; given {
		preview, _ = previewRetention(cmd, c, &wire.RetentionChange{Protect: &protect}) // Set explains a failure
	}
	if len(values) == 0 || !cli.WillAsk(cmd) {
		return confirmRetention(cmd, preview.GetDoomed(), nil)
	}
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	old, err := c.Set(ctx, &wire.SetRequest{})
	if err != nil {
		return explainRefusedSettings(cmd, values, wire.FromStatus(err))
	}
	return confirmRetention(cmd, preview.GetDoomed(), listRisks(old.Values, values))
}

// listRisks returns a sentence for each new value that is less safe than the old one.
func listRisks(old, values map[string]string) (risks []string) {
	for _, s := range clustersetting.All {
		if next, given := values[s.Name]; given && s.Risk != nil {
			if risk := s.Risk(old[s.Name], next); risk != "" {
				risks = append(risks, risk)
			}
		}
	}
	return risks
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
	return cli.Fail("change settings", err, remedy)
}

func settingsHelp() string {
	var b strings.Builder
	for _, s := range clustersetting.All {
		fmt.Fprintf(&b, "  %-13s %s\n", s.Name, s.Meaning)
	}
	return b.String() + `
Erasure coding needs 4 chunkservers with replicas=2, and 5 with replicas=3. A byte then takes 1.5 or 2 bytes on the
disks, and less with more chunkservers. With coding=off the shards become replicas again, if there is room for them.

With compress=on, mounts compress the new bytes of the first volume, outside projects with a rule of their own. Run this
on the machine that made the volume, while that has it mounted. 'lcfs project set --help' says what compression reveals.

With protect=7d the cluster keeps every scheduled snapshot for 7 days, also those that the schedule would delete. If
the disks fill up, programs get "No space left on device" instead. Beyond about 200 snapshots, the cluster thins them
out evenly. 'lcfs snapshot delete' still works on a master.`
}
