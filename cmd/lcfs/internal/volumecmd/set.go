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
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

func setCommand() *cobra.Command {
	o := &options{}
	var rules fs.ProjectChange
	var snapshotLimit *int64
	var compress *fs.Compression
	var suspend, resume bool
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Change the quota or the rules of a volume, or suspend it",
		Long: `Changes the parts of a volume that the options name, while programs go on working. A quota may be lower
than the use: the files stay, but the volume cannot grow.

--suspend stops all work in the volume, and deletes nothing. Its mounts first get a few seconds to send their changes.
Then their programs wait, and nobody can mount or join the volume. After --resume the programs go on.

--compress is the choice of the volume's owner, not of the operator. Run it on the machine that made the volume, while
that has the volume mounted; it needs no master there. 'lcfs project set --help' says what compression reveals.`,
		Example: "  lcfs volume set hr --quota 1T --replicas 3\n  lcfs volume set ci --files none --snapshots off\n" +
			"  lcfs volume set hr --snapshot-limit 2T\n  lcfs volume set hr --compress on\n" +
			"  lcfs volume set ci --suspend\n  lcfs volume set ci --resume",
	}
	o.completeCommand(cmd, "change", func(name string) error {
		alone := rules == (fs.ProjectChange{}) && snapshotLimit == nil && !suspend && !resume
		switch {
		case compress == nil && alone:
			return cli.UsageError(o.cmd,
				"expected --quota, --files, --replicas, --snapshots, --snapshot-limit, --compress, --suspend or --resume")
		case compress != nil && !alone:
			return cli.UsageError(o.cmd, "expected --compress alone: it is the owner's option, and the others are the operator's")
		case compress != nil:
			return o.changeCompression(name, *compress)
		}
		return o.changeVolume(name, rules, snapshotLimit, suspend, resume)
	})
	ruleflags.DeclareCompression(cmd, &compress, "volume")
	ruleflags.DeclareSnapshotLimit(cmd, &snapshotLimit)
	cmd.Flags().BoolVar(&suspend, "suspend", false, "make the volume's programs wait, and refuse new mounts")
	cmd.Flags().BoolVar(&resume, "resume", false, "end a suspension")
	ruleflags.DeclareForVolume(cmd, &rules)
	cli.DeclareYes(cmd)
	return cmd
}

// changeCompression sets the rule through the owner's mount. A machine without a master knows only
// that part of the volume's status.
func (o *options) changeCompression(name string, rule fs.Compression) error {
	if err := o.master.SetCompression(o.cmd.Context(), name, rule); err != nil {
		return err
	}
	isOn := rule == fs.CompressionOn
	if !o.asJSON {
		cli.PrintSuccess(o.cmd, "Compression is now %s in the volume %s.", units.Switch(isOn), name)
		return nil
	}
	if v, _, err := o.fetchVolume(name); err == nil {
		return cli.PrintJSON(o.cmd.OutOrStdout(), v)
	}
	return cli.PrintJSON(o.cmd.OutOrStdout(), map[string]any{"name": name, "compress": isOn})
}

func (o *options) changeVolume(name string, c fs.ProjectChange, snapshotLimit *int64, suspend, resume bool) error {
	hasRules := c != (fs.ProjectChange{}) || snapshotLimit != nil
	if suspend && resume {
		return cli.UsageError(o.cmd, "expected --suspend or --resume, not both")
	}
	v, s, err := o.fetchVolume(name)
	if err == nil {
		err = o.confirmChange(v, s, c)
	}
	if err == nil && suspend {
		err = o.suspendVolume(v, false)
	}
	var reply *wire.SetVolumeReply
	if err == nil && hasRules {
		reply, err = target.CallOwnMaster(o.cmd.Context(), &o.master, wire.AdminClient.SetVolume,
			&wire.SetVolumeRequest{Number: uint32(v.Number), Rules: encodeRules(c), SnapshotLimit: snapshotLimit})
	}
	if err == nil && resume { // last, so that the programs meet the new rules
		err = o.suspendVolume(v, true)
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
	if reply.GetWarning() != "" {
		o.warn("%s", reply.Warning)
	}
	if c.Replicas != nil {
		o.warnOfReplicas(v, s, *c.Replicas)
	}
	if o.asJSON {
		return cli.PrintJSON(o.cmd.OutOrStdout(), v)
	}
	return printVolumes(o.cmd.OutOrStdout(), *v)
}

func (o *options) suspendVolume(v *status.Volume, resume bool) error {
	r, err := target.CallOwnMaster(o.cmd.Context(), &o.master, wire.AdminClient.SuspendVolume,
		&wire.SuspendVolumeRequest{Number: uint32(v.Number), Resume: resume})
	if late := r.GetUnflushed(); len(late) > 0 {
		o.warn("%s, such as %s, did not send all changes in time; these wait on their machines until the resume",
			units.Count(len(late), "mount"), cli.Escape(late[0]))
	}
	return err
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
