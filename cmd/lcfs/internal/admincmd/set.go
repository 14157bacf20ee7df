package admincmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// clusterSettings lists the settings of the cluster, each with its description.
var clusterSettings = [][2]string{
	{"replicas", "copies of each chunk, on as many chunkservers"},
	{"min-replicas", "nothing is written with fewer chunkservers than this"},
	{"erase-after", "how long the bytes of deleted files stay, for programs that still read them"},
	{"balance", "how chunks move from full chunkservers to empty ones: gentle, fast or off"},
	{"coding", "on or off: old chunks become shards, as safe as copies in less room"},
	{"coding-after", "how long a chunk has to be closed before it becomes shards: 0 to 365d"},
	{"backup-every", "how often each master writes a backup onto its own disk; 0: never"},
	{"backup-hold", "how long the cluster keeps old chunks for the newest backups"},
	{"two-masters", "warn or accept: whether a cluster with two masters is AT RISK or HEALTHY"},
}

func setCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "set [KEY=VALUE…]", Short: "Show or change settings of the cluster",
		Long:    "Shows the settings of the cluster, or changes some for good. Run this on a master.\n\n" + settingsHelp(),
		Example: "  lcfs set\n  lcfs set replicas=3\n  lcfs set coding=on coding-after=7d\n  lcfs set coding=off",
		Args:    cli.ArgsBetween(0, 10, "KEY=VALUE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			values := map[string]string{}
			for _, arg := range args {
				key, value, ok := strings.Cut(arg, "=")
				if !ok {
					return cli.UsageError(cmd, "%q is not KEY=VALUE", arg)
				}
				values[strings.ToLower(strings.TrimSpace(key))] = value
			}
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			r, err := c.Set(ctx, &wire.SetRequest{Values: values})
			if err != nil {
				return explainRefusedSettings(wire.FromStatus(err))
			}
			switch {
			case asJSON:
				return json.NewEncoder(cmd.OutOrStdout()).Encode(r.Values)
			case len(args) > 0:
				announceCoding(ctx, cmd.OutOrStdout(), c, values, r.Values)
				return nil
			case len(r.Values) == 0:
				return cli.Fail("show the settings", errors.New("the master is of an older release"), "run this version of lcfs on it")
			}
			t := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			for _, s := range clusterSettings {
				if value, ok := r.Values[s[0]]; ok { // an older master has fewer settings
					fmt.Fprintf(t, "%s=%s\t%s\n", s[0], value, s[1])
				}
			}
			return t.Flush()
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print all settings as JSON")
	return cmd
}

// explainRefusedSettings adds the remedy to the masters' refusal.
func explainRefusedSettings(err error) error {
	remedy := "'lcfs set --help' says what each means"
	if lcfs.KindOf(err) == lcfs.VersionMismatch {
		remedy = "run this version of lcfs on all masters; 'lcfs status' shows which ones answer"
	}
	return cli.Fail("change settings", err, remedy)
}

func settingsHelp() string {
	var b strings.Builder
	for _, s := range clusterSettings {
		fmt.Fprintf(&b, "  %-13s %s\n", s[0], s[1])
	}
	return b.String() + `
Erasure coding needs 4 chunkservers with replicas=2, and 5 with replicas=3. A byte then takes 1.5 or 2 bytes on the
disks, and less with more chunkservers. With coding=off the shards become copies again, if there is room for them.`
}
