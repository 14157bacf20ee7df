package volumecmd

import (
	"encoding/json"
	"errors"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Commands returns the commands of this package.
func Commands() []*cobra.Command {
	cmd := cli.NewGroup("volume", "Give teams volumes with keys of their own")
	cmd.Long = `A further volume has its own files, keys and members, on the servers of this cluster. Neither the operator
nor the members of other volumes can read it. The cluster's first volume has no name, and these commands leave it alone.

Run these commands on a master.`
	cmd.AddCommand(createCommand(), listCommand(), setCommand(), destroyCommand())
	return []*cobra.Command{cmd}
}

// options holds what all commands for volumes share.
type options struct {
	cmd    *cobra.Command
	master target.Master
	asJSON bool
}

func (o *options) declareFlags(cmd *cobra.Command) {
	o.cmd = cmd
	o.master.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&o.asJSON, "json", false, "print JSON")
}

// completeCommand completes cmd, whose one argument goes to run. verb begins its errors.
func (o *options) completeCommand(cmd *cobra.Command, verb string, run func(name string) error) {
	o.declareFlags(cmd)
	cmd.Args = cli.ExactArgs(1, "one NAME")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		name, err := lcfs.ParseVolumeName(args[0])
		if err != nil {
			return cli.Fail(verb+" the volume", err, "")
		}
		return cli.Fail(verb+" the volume "+name, run(name), "")
	}
}

func (o *options) warn(format string, args ...any) {
	o.cmd.PrintErrf("lcfs: warning: "+format+"\n", args...)
}

// fetchCluster returns the leader's status. It asks only this machine's master, because a client's
// status lacks the other volumes.
func (o *options) fetchCluster() (*status.Cluster, error) {
	reply, err := target.CallOwnMaster(o.cmd.Context(), &o.master, wire.AdminClient.Status, &wire.StatusRequest{})
	if err != nil {
		return nil, err
	}
	var s status.Cluster
	if err := json.Unmarshal(reply.Json, &s); err != nil {
		return nil, err
	}
	if s.Leaderless != nil {
		return nil, lcfs.WithRemedy(errors.New("this master cannot ask a leader"), "see 'lcfs status'")
	}
	return &s, nil
}

// errNoVolume has no "did you mean": the name next to that of a destroyed volume belongs to one
// that is in use.
var errNoVolume = lcfs.WithRemedy(errors.New("there is no such volume"), "'lcfs volume list' shows the volumes")

// fetchVolume returns the status of a volume, and that of its cluster.
func (o *options) fetchVolume(name string) (*status.Volume, *status.Cluster, error) {
	s, err := o.fetchCluster()
	if err != nil {
		return nil, nil, err
	}
	for i := range s.Volumes {
		if s.Volumes[i].Name == name {
			return &s.Volumes[i], s, nil
		}
	}
	return nil, nil, errNoVolume
}

func encodeRules(c fs.ProjectChange) *wire.SetProject {
	rules := &wire.SetProject{Bytes: c.Bytes, Files: c.Files}
	if c.Replicas != nil {
		rules.Replicas = new(uint32(*c.Replicas))
	}
	if c.Snapshots != nil {
		rules.NoSnapshots = new(!*c.Snapshots)
	}
	return rules
}
