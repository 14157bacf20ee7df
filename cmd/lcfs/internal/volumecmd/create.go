package volumecmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/ruleflags"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

func createCommand() *cobra.Command {
	o := &options{}
	var rules fs.ProjectChange
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Make a volume, and a token for its owner",
		Long: `Makes an empty volume, and prints a token. The machine that mounts first with the token makes the volume's
key, and so owns the volume. If the token is lost or has expired, 'lcfs token create --volume NAME' makes another.`,
		Example: "  lcfs volume create hr --quota 500G\n  lcfs volume create ci --quota 2T --files 10M --snapshots off",
	}
	o.completeCommand(cmd, "create", func(name string) error { return o.createVolume(name, rules, ttl) })
	ruleflags.DeclareForVolume(cmd, &rules)
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid")
	return cmd
}

func (o *options) createVolume(name string, rules fs.ProjectChange, ttl time.Duration) error {
	if err := pki.CheckTokenLimits(ttl, 1); err != nil {
		return err
	}
	reply, err := target.CallOwnMaster(o.cmd.Context(), &o.master, wire.AdminClient.CreateVolume,
		&wire.CreateVolumeRequest{Name: name, Rules: encodeRules(rules), Ttl: int64(ttl)})
	if err != nil {
		return cli.Fail("create the volume "+name, err, o.chooseRemedy(name, err))
	}
	if err := target.PrintToken(o.cmd.OutOrStdout(), reply.Token, name, 1, o.asJSON); err != nil {
		return err
	}
	if cli.CanAsk() && !o.asJSON {
		cli.PrintSuccess(o.cmd, "The volume's owner runs 'lcfs mount --volume %s --join - DIR' within %s, and pastes this token.",
			name, units.RoughDuration(ttl))
	}
	if reply.NoBackups {
		o.warn("%s; %s", status.NoBackups.What, status.NoBackups.Remedy)
	}
	if reply.Warning != "" {
		o.warn("%s", reply.Warning)
	}
	if rules.Replicas != nil {
		if v, s, err := o.fetchVolume(name); err == nil {
			o.warnOfReplicas(v, s, *rules.Replicas)
		}
	}
	return nil
}

// chooseRemedy returns the remedy for a volume that could not be created, or "" for the usual one.
func (o *options) chooseRemedy(name string, err error) string {
	switch lcfs.KindOf(err) {
	case lcfs.Exist:
		if v, _, err := o.fetchVolume(name); err == nil && v.Destroyed {
			return "it is being destroyed, and 'lcfs volume destroy " + name + "' waits for the end"
		}
		return "choose another name, or get a token for that volume with 'lcfs token create --volume " + name + "'"
	case lcfs.Limit:
		return fmt.Sprintf("a cluster can have %d further volumes, and %d projects with them: remove one",
			lcfs.MaxVolumes, lcfs.MaxProjects)
	case lcfs.Busy:
		return "they are building their indexes"
	}
	return ""
}
