package volumecmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/ruleflags"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func setCommand() *cobra.Command {
	o := &options{}
	var rules fs.ProjectChange
	var snapshotLimit *int64
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Change the quota or the rules of a volume",
		Long: `Changes the parts of a volume that the options name, while programs go on working. A quota may be lower
than the use: the files stay, but the volume cannot grow.`,
		Example: "  lcfs volume set hr --quota 1T --replicas 3\n  lcfs volume set ci --files none --snapshots off\n" +
			"  lcfs volume set hr --snapshot-limit 2T",
	}
	o.completeCommand(cmd, "change", func(name string) error { return o.changeVolume(name, rules, snapshotLimit) })
	ruleflags.DeclareSnapshotLimit(cmd, &snapshotLimit)
	ruleflags.DeclareForVolume(cmd, &rules)
	cli.DeclareYes(cmd)
	return cmd
}

func (o *options) changeVolume(name string, c fs.ProjectChange, snapshotLimit *int64) error {
	if c == (fs.ProjectChange{}) && snapshotLimit == nil {
		return cli.UsageError(o.cmd, "expected --quota, --files, --replicas, --snapshots or --snapshot-limit")
	}
	v, s, err := o.fetchVolume(name)
	if err == nil {
		err = o.confirmChange(v, s, c)
	}
	if err == nil {
		_, err = target.CallOwnMaster(o.cmd.Context(), &o.master, wire.AdminClient.SetVolume,
			&wire.SetVolumeRequest{Number: uint32(v.Number), Rules: encodeRules(c), SnapshotLimit: snapshotLimit})
	}
	if err == nil {
		v, s, err = o.fetchVolume(name)
	}
	if err != nil {
		return err
	}
	if snapshotLimit != nil && *snapshotLimit > 0 && v.SnapshotBytes.Limit != *snapshotLimit {
		return lcfs.WithRemedy(errors.New("the leader has ignored --snapshot-limit"), "upgrade all masters")
	}
	if (c.Bytes != nil || c.Files != nil) && v.Percent() > status.Full {
		o.warn("the volume holds more than its quota allows; the files stay, but the volume cannot grow")
	}
	if c.Replicas != nil {
		o.warnOfReplicas(v, s, *c.Replicas)
	}
	if o.asJSON {
		return cli.PrintJSON(o.cmd.OutOrStdout(), v)
	}
	return printVolumes(o.cmd.OutOrStdout(), *v)
}

// confirmChange asks before the files of a volume get fewer replicas or lose their snapshots.
func (o *options) confirmChange(old *status.Volume, s *status.Cluster, c fs.ProjectChange) error {
	var risks []string
	if c.Replicas != nil {
		if n := cmp.Or(*c.Replicas, s.Chunks.Wanted); n < old.Replicas {
			risks = append(risks, fmt.Sprintf("The files in %s will have %s instead of %d.", old.Name,
				units.Count(n, "replica"), old.Replicas))
		}
	}
	if c.Snapshots != nil && !*c.Snapshots && old.Snapshots {
		risks = append(risks, "New snapshots will leave out "+old.Name+", so later work there cannot be brought back.")
	}
	if len(risks) == 0 {
		return nil
	}
	return cli.ConfirmRisk(o.cmd, strings.Join(risks, " "))
}

// warnOfReplicas warns if --replicas lacks the effect which the user may expect.
func (o *options) warnOfReplicas(v *status.Volume, s *status.Cluster, asked int) {
	switch servers := len(s.ListPlacements()) - len(s.Masters); {
	case asked > servers:
		o.warn("each replica needs its own chunkserver, and the cluster has %d; add some, or lower --replicas", servers)
	case asked > 0 && v.Replicas > asked:
		o.warn("the volume gets %d replicas, as that is the cluster's min-replicas; see 'lcfs set'", v.Replicas)
	case asked == 1 && servers > 1:
		o.warn("with 1 replica, one failed disk loses files of the volume")
	}
}
