package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/keydir"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// The restore of an offsite copy gives a volume a new cluster. So a machine can have several
// memberships with one volume.

// listWithVolume returns the readable memberships with a volume, those of joined clusters first.
func listWithVolume(stateDir string, volume lcfs.VolumeID) (all []*Membership) {
	for _, dir := range settings.ListMembershipDirs(stateDir) {
		switch m, err := Load(dir); {
		case err != nil || m.Keys.Volume != volume || volume == lcfs.VolumeID{}:
		case joinedWithToken(dir):
			all = slices.Insert(all, 0, m)
		default:
			all = append(all, m)
		}
	}
	return all
}

// ListSeenKeyrings returns the last keyring that this machine saw in each cluster of a volume.
func ListSeenKeyrings(stateDir string, volume lcfs.VolumeID) []*keys.Keyring {
	return readKeyrings(listWithVolume(stateDir, volume))
}

func readKeyrings(memberships []*Membership) (all []*keys.Keyring) {
	for _, m := range memberships {
		if k, _ := keys.LastSeen(filepath.Join(m.Dir, KeyringFile), m.Keys.Volume); k != nil {
			all = append(all, k)
		}
	}
	return all
}

// compareKeyrings ranks the keyrings of a volume's clusters by the removals that they may know. A
// trial has a later generation than the real cluster, but misses its later changes.
func compareKeyrings(a, b *keys.Keyring) int {
	x, _ := a.Epochs()
	y, _ := b.Epochs()
	return cmp.Or(cmp.Compare(x, y), cmp.Compare(b.Generation(), a.Generation()), cmp.Compare(a.Serial(), b.Serial()))
}

// inheritKey gives m the key that this machine has for the volume in another cluster, or else a new
// one. The last keyring comes along, so that the new masters cannot show an older one.
func (m *Membership) inheritKey(volume lcfs.VolumeID) error {
	stateDir := filepath.Dir(m.Dir)
	all := append(listWithVolume(stateDir, volume), listEarlier(stateDir, volume)...)
	for _, old := range all {
		if _, err := os.Readlink(filepath.Join(old.Dir, KeyFile)); err == nil {
			continue // the key of AdoptKeyDir must not get onto this disk
		}
		if seen := readKeyrings(all); len(seen) > 0 {
			k := slices.MaxFunc(seen, compareKeyrings)
			if err := errors.Join(disk.MkdirAll(m.Dir), k.Keep(filepath.Join(m.Dir, KeyringFile))); err != nil {
				return err
			}
		}
		m.Keys = old.Keys
		if err := m.inheritUnsent(volume); err != nil {
			return err
		}
		return m.Keys.Save(m.KeyPath())
	}
	return m.makeKey(volume)
}

// inheritUnsent takes back the unsent changes that enterVolume has put aside in m's cluster. No
// mount and no status would look for them there.
func (m *Membership) inheritUnsent(volume lcfs.VolumeID) error {
	stateDir, cid := filepath.Split(m.Dir)
	to := filepath.Join(m.Dir, keydir.UnsentDir)
	for _, old := range listEarlier(stateDir, volume) {
		from := filepath.Join(old.Dir, keydir.UnsentDir)
		files, _ := os.ReadDir(from) // most have none
		if filepath.Base(old.Dir) != cid || len(files) == 0 {
			continue
		}
		err := disk.MkdirAll(to)
		for _, f := range files {
			err = cmp.Or(err, os.Rename(filepath.Join(from, f.Name()), filepath.Join(to, f.Name())))
		}
		if err = cmp.Or(err, disk.SyncDir(to)); err != nil {
			return err
		}
	}
	return nil
}

// ListOldUnsentDirs returns the directories for unsent changes in the earlier clusters of a
// membership's volume. A cluster with a later generation is left out, because it may be a trial.
func ListOldUnsentDirs(dir string) (dirs []string) {
	own, err := Load(dir)
	if dir == "" || err != nil {
		return nil
	}
	for _, other := range settings.ListAllMembershipDirs(filepath.Dir(dir)) {
		old, err := Load(other)
		if err != nil || old.Keys.Volume != own.Keys.Volume || old.Identity.CID == own.Identity.CID {
			continue
		}
		if k := readKeyrings([]*Membership{old, own}); len(k) < 2 || k[0].Generation() <= k[1].Generation() {
			dirs = append(dirs, filepath.Join(other, keydir.UnsentDir))
		}
	}
	return dirs
}

// replaceLostClusters lets m take the place of each joined cluster that has the same volume and no
// longer answers. If the old cluster answers, m's is a trial.
func (m *Membership) replaceLostClusters(ctx context.Context) error {
	for _, old := range listWithVolume(filepath.Dir(m.Dir), m.Keys.Volume) {
		if old.Dir == m.Dir || !joinedWithToken(old.Dir) || old.hasLivingMaster(ctx) || ctx.Err() != nil {
			continue
		}
		for _, point := range ListMountPoints(old.Dir) {
			if err := KeepMountPoint(m.Dir, point); err != nil {
				return err
			}
		}
		if err := disk.Replace(filepath.Join(old.Dir, settings.ReplacedFile), nil); err != nil {
			return err
		}
		m.replaced = append(m.replaced, old.Dir)
	}
	return nil
}

// WarnOfReplaced tells a person who has just joined which memberships m has replaced.
func (m *Membership) WarnOfReplaced(w io.Writer) {
	WarnOfUnprotected(w, m.Dir)
	if m.aside != "" {
		fmt.Fprintf(w, "lcfs: warning: this is not the volume %s that this machine had before. The old key, "+
			"which backups may need, is now in %s\n", m.VolumeName(), m.aside)
	}
	for _, dir := range m.replaced {
		fmt.Fprintf(w, "lcfs: warning: the volume's earlier cluster does not answer, so this one takes its place in all "+
			"mounts and commands. If this one is only a trial, end it with:\n  rm -r %s %s\n",
			cli.QuoteForShell(m.Dir), cli.QuoteForShell(filepath.Join(dir, settings.ReplacedFile)))
	}
}

// HasCluster is false for a local volume whose data is gone, such as a deleted trial.
func (m *Membership) HasCluster() bool {
	dir, _ := os.ReadFile(filepath.Join(m.Dir, settings.DataFile))
	_, err := os.Stat(string(dir))
	return err == nil || len(dir) == 0 || joinedWithToken(m.Dir)
}

// hasLivingMaster reports whether a master of m's cluster answers. Another cluster may have taken
// over the addresses.
func (m *Membership) hasLivingMaster(ctx context.Context) (lives bool) {
	answers := make(chan string)
	for _, addr := range m.Masters {
		go func() {
			cid, _ := askClusterIDAt(ctx, addr)
			answers <- cid
		}()
	}
	for range m.Masters {
		lives = <-answers == m.Identity.CID.String() || lives
	}
	return lives
}
