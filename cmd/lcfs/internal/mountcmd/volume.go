package mountcmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
)

// chooseVolume gives a mount without options the further volume that was joined at its mount point.
// Otherwise files that are meant for that volume would land in another.
func (o *mountOptions) chooseVolume(cmd *cobra.Command) error {
	switch local := settings.OnCommandLine(cmd, "data-dir"); {
	case local && o.Volume != "":
		return cli.UsageError(cmd, "--data-dir and --volume both choose a volume: give one of them")
	case local || o.Volume != "" || o.Join != "" || o.blank != "" || o.keysFrom != "":
		return nil
	}
	names, hasFirst := membership.ListVolumesAt(o.stateDir, o.point)
	switch {
	case len(names) == 0:
	case hasFirst || settings.OnCommandLine(cmd, "master"):
		cmd.PrintErrf("lcfs: warning: %s is the place of the volume %s; without --volume %[2]s (in /etc/fstab: "+
			"volume=%[2]s), this command means another volume\n", o.point, names[0])
	case len(names) > 1:
		return cli.Fail("mount at "+o.point, fmt.Errorf("this machine has joined %d volumes there", len(names)),
			"add --volume "+strings.Join(names, " or --volume "))
	default:
		o.Volume, o.stateDir = names[0], settings.VolumeDir(o.stateDir, names[0])
	}
	return nil
}

// useFurtherVolume finds the masters of a mount with --volume.
func (o *mountOptions) useFurtherVolume(cmd *cobra.Command) error {
	switch {
	case o.blank != "":
		return cli.UsageError(cmd, "%s is empty", o.blank)
	case o.Join != "":
		return checkWritableDir(o.stateDir, "--state-dir") // before the token is used up
	case len(settings.ListMembershipDirs(o.stateDir)) == 0:
		return membership.NotJoinedError(o.stateDir)
	case len(o.Masters) > 0:
		return nil
	}
	m, err := membership.Find(cmd.Context(), o.stateDir, nil)
	if err != nil {
		return err
	}
	if o.identityDir, o.Masters = m.Dir, m.Masters; len(o.Masters) == 0 {
		return cli.Fail("mount at "+o.point, errNoMaster, "give --master HOST")
	}
	return nil
}
