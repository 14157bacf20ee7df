package mountcmd

import (
	"context"
	"errors"
	"fmt"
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

var errNoMaster = errors.New("this machine knows no master of its cluster")

// useKeyDir makes a mount with --keys-from use the membership in that directory.
func (o *mountOptions) useKeyDir(ctx context.Context) error {
	what := "use the keys in " + o.keysFrom
	if o.Join != "" {
		return cli.Fail(what, errors.New("--join would make other keys"), "leave out --join or --keys-from")
	}
	given, err := membership.LoadKeyDir(o.keysFrom, o.Volume)
	if err != nil {
		return err
	}
	o.keysFrom, o.identityDir = given.Dir, filepath.Join(o.stateDir, given.Identity.CID.String())
	if !o.fake {
		if err := given.ConfirmVolume(ctx, o.Volume, o.identityDir, o.Masters); err != nil {
			return err
		}
		if given, err = membership.AdoptKeyDir(given, o.identityDir); err != nil {
			return cli.Fail(what, err, "choose another --state-dir")
		}
	}
	if len(o.Masters) == 0 {
		o.Masters = given.Masters
	}
	if len(o.Masters) == 0 {
		return cli.Fail(what, errors.New("the directory names no master"), "give --master HOST")
	}
	return nil
}

// skipJoin turns a mount with --join and --if-new into a mount of the cluster, if this machine has
// joined it before. The token says which cluster is meant. Its file may be gone by now; then the
// mount takes the only cluster that the machine has joined.
func (o *mountOptions) skipJoin(ctx context.Context) error {
	if !o.ifNew || o.Join == "" {
		return nil
	}
	var dir string
	text, err := membership.ReadTokenOrInvitation(ctx, o.Join)
	if err == nil {
		t, _ := membership.TokenIn(text) // it is checked
		o.Join, dir = text, filepath.Join(o.stateDir, t.CID.String())
	} else if all := settings.ListMembershipDirs(o.stateDir); len(all) == 1 &&
		len(membership.MastersOfJoinedClusters(o.stateDir)) == 1 && ctx.Err() == nil {
		dir = all[0]
	} else {
		return err
	}
	if _, is := membership.IsEnrolled(dir); !is {
		return err
	}
	m, err := membership.Load(dir)
	if err != nil {
		return err
	}
	if pki.IsInvitation(o.Join) && !m.HasSeenOwnSlot() {
		return nil
	}
	if o.Join, o.identityDir = "", dir; len(o.Masters) == 0 {
		o.Masters = m.Masters
	}
	if len(o.Masters) == 0 {
		return cli.Fail("mount at "+o.point, errNoMaster, "give --master HOST")
	}
	return nil
}

// checkInvitation makes the checks that must fail before an invitation is used up.
func (o *mountOptions) checkInvitation(cmd *cobra.Command, i pki.Invitation) error {
	if err := membership.CheckGuest(cmd, i); err != nil {
		return err
	}
	if list := describeHiddenFiles(o.point); i.IsForPerson && list != "" {
		return cli.Fail("mount at "+o.point, fmt.Errorf("each login would hide the files there (%s)", list),
			"move them elsewhere, or choose an empty directory; the invitation is still valid")
	}
	return checkWritableDir(o.stateDir, "--state-dir")
}

// acceptInvitation gets this machine a key, and turns the mount into one without --join.
func (o *mountOptions) acceptInvitation(cmd *cobra.Command) error {
	i, err := pki.ParseInvitation(o.Join)
	if err == nil {
		err = o.checkInvitation(cmd, i)
	}
	if err != nil {
		return err
	}
	m, err := membership.AcceptInvitation(cmd.Context(), o.stateDir, o.Volume, i, o.Show.Owners,
		func() { cmd.PrintErrln("waiting for 'lcfs key invite' to add this machine's key") })
	if m != nil {
		m.WarnOfReplaced(cmd.ErrOrStderr())
	}
	if err != nil {
		return err
	}
	if err := m.ClaimMountPoint(o.point); err != nil {
		return cli.Fail("keep identity", err, "")
	}
	if o.Join, o.identityDir = "", m.Dir; len(o.Masters) == 0 {
		o.Masters = m.Masters
	}
	o.isInvited = true
	if i.IsForPerson {
		o.personsKey = m
	}
	cmd.PrintErrf("This machine has a key now. From now on, %s mounts this volume.\n",
		cli.QuoteCommand(o.formatNextMount(cmd, m), o.point))
	return nil
}

// useMachineCluster makes a mount without options mount the volume of this machine's cluster. If
// the machine runs a master and has no identity for mounts yet, it gets one from that master.
func (o *mountOptions) useMachineCluster(cmd *cobra.Command) error {
	if !o.hasOwnCluster() || o.blank != "" || cmd.Flags().Changed("data-dir") {
		return nil
	}
	cid := membership.ClusterOfMountPoint(cmd, o.stateDir, o.point)
	services := cli.IsRoot() && settings.HasServices()
	if cid == (lcfs.ClusterID{}) {
		if !services || embedded.Exists(o.dataDir) {
			return nil
		}
		return cli.Fail("mount at "+o.point, errors.New("this machine has services of a cluster, but their data or that of "+
			"its own volume is missing"), "mount the missing disk, or choose a volume with --master HOST or --data-dir DIR")
	}
	dir := filepath.Join(o.stateDir, cid.String())
	masterDir, disks := settings.ServerDirs(cmd)
	disk := chunkserver.FindIdentityDisk(disks)
	m := &membership.Membership{Dir: dir}
	var err error
	if slices.Contains(settings.ListMembershipDirs(o.stateDir), dir) {
		m, err = membership.Load(dir)
	} else if o.fake || !chunkserver.Exists(disk) && !services {
		return nil // the master may be that of a mount's own cluster, in its first start
	} else if m, err = o.joinOwnMaster(cmd, masterDir); errors.Is(err, lcfs.NotFound) {
		err = cli.Fail("mount at "+o.point, errors.New("this machine serves a cluster, but may not mount its volume yet"),
			"run 'lcfs key invite' on the machine that made the volume, and "+cli.QuoteCommand("lcfs mount --join -", o.point)+" here")
	}
	if err != nil {
		return err
	}
	// The chunkserver hears of every change of the masters.
	if identity, err := pki.Load(disk); err == nil && identity.CID == cid {
		o.Masters, _ = chunkserver.KnownMasters(disk)
	}
	for _, addr := range m.Masters {
		if !slices.Contains(o.Masters, addr) {
			o.Masters = append(o.Masters, addr)
		}
	}
	if o.identityDir = dir; len(o.Masters) == 0 {
		return cli.Fail("mount at "+o.point, errNoMaster, "give --master HOST")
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
	m, err := membership.Join(cmd.Context(), o.stateDir, "", t)
	if err != nil {
		return nil, err
	}
	return m, m.MarkJoined()
}
