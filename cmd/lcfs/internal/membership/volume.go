package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/pkg/client"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// earlierPrefix begins the name of a state directory for an earlier volume with the same name.
const earlierPrefix = "earlier-"

// IsFurther reports whether m belongs to a further volume.
func (m *Membership) IsFurther() bool { return lcfs.VolumeOfClient(m.Identity.ID) != lcfs.FirstVolume }

// VolumeName returns the value of --volume that leads to m, or "".
func (m *Membership) VolumeName() (name string) {
	if m.IsFurther() {
		_, name = settings.SplitVolumeDir(filepath.Dir(m.Dir))
	}
	return name
}

// VolumeNameIn is VolumeName for the membership in dir.
func VolumeNameIn(dir string) string {
	identity, err := pki.Load(dir)
	if err != nil {
		return ""
	}
	return (&Membership{Dir: dir, Identity: identity}).VolumeName()
}

// NotJoinedError returns the error for a further volume whose state directory has no membership.
func NotJoinedError(volumeDir string) error {
	_, name := settings.SplitVolumeDir(volumeDir)
	remedy := "join with an invitation of its owner, or a token of the operator: lcfs mount --volume " + name +
		" --join - MOUNTPOINT"
	if meant := settings.SuggestVolume(volumeDir); meant != "" {
		remedy = meant + " If not, " + remedy
	}
	return &cli.Failure{What: "find the volume " + name, Why: "this machine has no key in " + volumeDir,
		Remedy: remedy, Status: cli.ExitFailure, Cause: cli.ErrNothingOfUser}
}

// precheckVolume refuses a token for another volume, and leaves it unused. It ignores all other
// faults: the enrolment reports them, and a machine that has joined needs no valid token.
func precheckVolume(ctx context.Context, t pki.Token, wanted string) error {
	t.Masters = ReachableMasters(ctx, t.Masters)
	r, err := client.Network{}.Precheck(ctx, t, nil)
	if err != nil {
		return nil
	}
	return refuseOtherVolume(r.GetVolumeName(), wanted, "it is still valid, so use it")
}

func refuseOtherVolume(offered, wanted, retry string) error {
	if offered == wanted {
		return nil
	}
	why, how := "the cluster's first volume", "without --volume"
	if offered != "" {
		name, err := lcfs.ParseVolumeName(offered)
		if err != nil {
			return cli.Fail("join the cluster", err, "")
		}
		why, how = "the volume "+name, "with --volume "+name
	}
	if wanted != "" {
		why += ", not for " + wanted
	}
	return cli.Fail("join the cluster", fmt.Errorf("the token or invitation is for %s", why), retry+" "+how)
}

// ConfirmVolume refuses the keys of --keys-from unless they are for the volume of that name. The
// keys do not know the name, so it asks the masters, by default m's own. While no master answers,
// it accepts the keys only if AdoptKeyDir has taken them into dir before.
func (m *Membership) ConfirmVolume(ctx context.Context, name, dir string, masters []string) error {
	if name == "" {
		return nil
	}
	what, asker := "use the keys in "+m.Dir, m
	if kept, err := Load(dir); err == nil && kept.Identity.ID == m.Identity.ID {
		asker = kept // it may have a renewed certificate, and further masters
	}
	switch s, err := asker.FetchCluster(ctx, masters); {
	case lcfs.KindOf(err) == lcfs.Unavailable && asker != m:
	case err != nil:
		return cli.Fail("ask the masters whether "+m.Dir+" has keys for "+name, err, "")
	case s.OnlyVolume != name:
		return cli.Fail(what, fmt.Errorf("they are for the volume %s, not for %s", s.OnlyVolume, name),
			"give the keys of "+name+", or leave out --volume")
	}
	return nil
}

// enterVolume prepares m.Dir for the volume into which the masters have just enrolled the machine.
// A name can pass to a new volume, and a restore can give it back to the old one. So the files of
// another volume are put aside, where inheritKey finds them.
func (m *Membership) enterVolume(offered, wanted string, id lcfs.VolumeID) error {
	if err := refuseOtherVolume(offered, wanted, "use a new one"); err != nil || wanted == "" {
		return err
	}
	stateDir, cid := filepath.Split(m.Dir)
	if old, known := readVolumeID(m.Dir); !known || old == id {
		return nil
	}
	aside, err := os.MkdirTemp(stateDir, earlierPrefix+time.Now().Format(time.DateOnly)+"-")
	if err != nil {
		return err
	}
	m.aside = filepath.Join(aside, cid)
	if err := errors.Join(disk.SyncDir(stateDir), os.Rename(m.Dir, m.aside), disk.SyncDir(aside)); err != nil {
		return err
	}
	err = disk.MkdirAll(m.Dir)
	for _, point := range ListMountPoints(m.aside) { // they belong to the name
		err = errors.Join(err, KeepMountPoint(m.Dir, point))
	}
	return err
}

func readVolumeID(dir string) (id lcfs.VolumeID, known bool) {
	key, err := keys.ReadFile(filepath.Join(dir, KeyFile))
	if err != nil {
		return id, false
	}
	return key.Volume, true
}

// listEarlier returns the memberships with a volume that enterVolume has put aside.
func listEarlier(stateDir string, volume lcfs.VolumeID) (all []*Membership) {
	dirs, _ := filepath.Glob(filepath.Join(stateDir, earlierPrefix+"*"))
	for _, dir := range slices.Backward(dirs) {
		all = append(all, listWithVolume(dir, volume)...)
	}
	return all
}
