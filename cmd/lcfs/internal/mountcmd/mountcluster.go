package mountcmd

import (
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/embedded"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// useMachineCluster makes a mount without options mount the volume of this machine's cluster. If
// the machine runs a master and has no identity for mounts yet, it gets one from that master.
func (o *mountOptions) useMachineCluster(cmd *cobra.Command) error {
	if !o.hasOwnCluster() || o.blank != "" || cmd.Flags().Changed("data-dir") {
		return nil
	}
	cid := membership.ClusterOfMachine(cmd, o.stateDir)
	services := cli.IsRoot() && settings.HasServices()
	if cid == (lcfs.ClusterID{}) {
		if !services || embedded.Exists(o.dataDir) {
			return nil
		}
		return cli.Fail("mount at "+o.point, errors.New("this machine has services of a cluster, but their data or that of "+
			"its own volume is missing"), "mount the missing disk, or choose a volume with --master HOST or --data-dir DIR")
	}
	dir := filepath.Join(o.stateDir, cid.String())
	masterDir, disk := settings.ServerDirs(cmd)
	m := &membership.Membership{Dir: dir}
	var err error
	if slices.Contains(settings.ListMembershipDirs(o.stateDir), dir) {
		m, err = membership.Load(dir)
	} else if o.fake || !chunkserver.Exists(disk) && !services {
		return nil // the master may be that of a mount's own cluster, in its first start
	} else if m, err = o.joinOwnMaster(cmd, masterDir); errors.Is(err, lcfs.NotFound) {
		err = cli.Fail("mount at "+o.point, errors.New("this machine serves a cluster, but may not mount its volume yet"),
			"run 'lcfs token create --role client' on a master, and "+cli.QuoteCommand("lcfs mount --join -", o.point)+" here")
	}
	if err != nil {
		return err
	}
	// The chunkserver hears of every change of the masters.
	if identity, err := pki.Load(disk); err == nil && identity.CID == cid {
		o.masters, _ = chunkserver.KnownMasters(disk)
	}
	for _, addr := range m.Masters {
		if !slices.Contains(o.masters, addr) {
			o.masters = append(o.masters, addr)
		}
	}
	if o.memberDir = dir; len(o.masters) == 0 {
		return cli.Fail("mount at "+o.point, errors.New("this machine knows no master of its cluster"), "give --master HOST")
	}
	return nil
}

// joinOwnMaster enrols this machine as a client, through the control socket of its master. The
// error has kind NotFound if no master runs in dir.
func (o *mountOptions) joinOwnMaster(cmd *cobra.Command, dir string) (*membership.Membership, error) {
	text, err := target.MasterIn(cmd, dir).CreateToken(cmd.Context(), lcfs.RoleMachine, time.Minute, 1)
	if err != nil {
		return nil, err
	}
	t, err := pki.ParseToken(text)
	if err != nil {
		return nil, err
	}
	m, err := membership.Join(cmd.Context(), o.stateDir, t)
	if err != nil {
		return nil, err
	}
	return m, m.MarkJoined()
}
