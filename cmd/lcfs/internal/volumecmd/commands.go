package volumecmd

import (
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/fs"
	"lcfs/pkg/wire"
)

// Commands returns the commands of this package.
func Commands() []*cobra.Command {
	cmd := cli.NewGroup("volume", "Give teams volumes with keys of their own")
	cmd.Long = `A further volume has its own files, keys and members, on the servers of this cluster. Neither the operator
nor the members of other volumes can read it. The cluster's first volume has no name, and these commands leave it alone.

Run these commands on a master.`
	cmd.AddCommand(createCommand())
	return []*cobra.Command{cmd}
}

func encodeRules(c fs.ProjectChange) *wire.SetProject {
	rules := &wire.SetProject{Bytes: c.Bytes, Files: c.Files}
	if c.Replicas != nil {
		rules.Replicas = proto.Uint32(uint32(*c.Replicas))
	}
	if c.Snapshots != nil {
		rules.NoSnapshots = proto.Bool(!*c.Snapshots)
	}
	return rules
}
