package embedded

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lcfs/chunkserver"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
)

const (
	opStart = "start cluster"
	// A person creates a file with this prefix and a chunkserver's name to give up its chunks.
	acceptLossPrefix = "accept-loss-of-"
	seeRepair        = "see 'A local volume lacks a folder' in docs/reference/repair.md"
	watchEvery       = time.Second
)

// refuseIncompleteDir refuses a data directory whose folders show that it is neither new nor
// whole. Only the master's state tells whether a missing chunkserver has existed; see
// chunkserverCheck.
func refuseIncompleteDir(cfg Config) error {
	for _, folder := range []string{cfg.masterDir(), cfg.diskDir()} {
		_, err := os.Stat(filepath.Join(folder, pki.IdentityFile))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // an unreadable folder is not a missing one
			return lcfs.E(opStart, lcfs.KindOf(err), err)
		}
	}
	hasHadMaster := Exists(cfg.Dir) || chunkserver.Exists(cfg.diskDir())
	if hasHadMaster && !master.Exists(cfg.masterDir()) {
		remedy := "mount its disk, or put that folder back; if it is gone for good, make it from a backup " +
			"with 'lcfs restore', and mount again"
		if !chunkserver.Exists(cfg.diskDir()) {
			remedy += "; to begin with a new, empty volume, remove " + filepath.Join(cfg.Dir, addressFile)
		}
		return lcfs.Errorf(opStart, lcfs.NotFound, "the volume's metadata is missing from %s", cfg.masterDir()).
			WithRemedy("%s; %s", remedy, seeRepair)
	}
	return refuseForeignChunkserver(cfg.masterDir(), cfg.diskDir())
}

// refuseForeignChunkserver refuses a chunkserver of another cluster, which would never find its
// masters.
func refuseForeignChunkserver(masterDir, disk string) error {
	if !master.Exists(masterDir) || !chunkserver.Exists(disk) {
		return nil
	}
	m, err := pki.Load(masterDir)
	if err != nil {
		return nil //nolint:nilerr // starting it says what is wrong
	}
	c, err := pki.Load(disk)
	if err == nil && c.CID != m.CID {
		return lcfs.Errorf(opStart, lcfs.Exist, "%s belongs to another cluster than the master beside it", disk).
			WithRemedy("move the wrong folder away, and put the right one back; %s", seeRepair)
	}
	return nil
}

// chunkserverCheck compares the chunkservers that the master knows with the one in the data
// directory.
type chunkserverCheck struct {
	dir  string
	own  lcfs.ServerID   // "" if the directory has no chunkserver
	lost []lcfs.ServerID // the absent ones whose loss a person has accepted, as of the last refuseAbsent
}

// newChunkserverCheck returns nil if the chunkserver's identity is damaged: its start reports that.
func newChunkserverCheck(dir string) *chunkserverCheck {
	if !chunkserver.Exists(Disk(dir)) {
		return &chunkserverCheck{dir: dir}
	}
	identity, err := pki.Load(Disk(dir))
	if err != nil {
		return nil
	}
	return &chunkserverCheck{dir: dir, own: lcfs.ServerID(identity.ID)}
}

// refuseAbsent is master.Config.CheckChunkservers.
func (k *chunkserverCheck) refuseAbsent(inService, removed []lcfs.ServerID) error {
	if slices.Contains(removed, k.own) {
		return lcfs.Errorf(opStart, lcfs.NotPermitted, "%s has the server %s, which was given up", Disk(k.dir), k.own).
			WithRemedy("move that folder away, and put the newer one back; %s", seeRepair)
	}
	k.lost = slices.DeleteFunc(inService, func(id lcfs.ServerID) bool { return id == k.own })
	for _, id := range k.lost {
		consent := filepath.Join(k.dir, acceptLossPrefix+string(id))
		if _, err := os.Stat(consent); err != nil {
			return k.describeAbsent(id, consent)
		}
	}
	return nil
}

func (k *chunkserverCheck) describeAbsent(id lcfs.ServerID, consent string) error {
	err := lcfs.Errorf(opStart, lcfs.NotPermitted, "the content of the volume's files is missing from %s", Disk(k.dir))
	remedy := "mount its disk, or put that folder back"
	if k.own != "" {
		err = lcfs.Errorf(opStart, lcfs.NotPermitted, "%s has the server %s, but the volume also has %s, "+
			"as after a mount of lcfs 0.6 without that folder", Disk(k.dir), k.own, id)
		remedy = "if that is not the original folder, put the original back"
	}
	remedy += "; if the servers run as services, mount with --master HOST:PORT"
	return err.WithRemedy("%s; if the chunks of %s are gone for good, create the empty file %s, and mount again; %s",
		remedy, id, consent, seeRepair)
}

// removeLost takes out the chunkservers whose loss a person has accepted. It then removes all files
// of consent, so that none is left for a later absence.
func (k *chunkserverCheck) removeLost(ctx context.Context, m *master.Master) error {
	if k == nil {
		return nil
	}
	for _, id := range k.lost {
		if err := m.RemoveLostServer(ctx, id); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(k.dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), acceptLossPrefix) {
			err = errors.Join(err, os.Remove(filepath.Join(k.dir, e.Name())))
		}
	}
	if err != nil {
		return lcfs.E(opStart, lcfs.KindOf(err), err)
	}
	return nil
}

// watchFolder returns an error once a server's folder has been deleted, and nil when ctx ends. It
// calls ready as soon as it watches. It looks through an open directory, so a rename on the same
// disk is no deletion.
func watchFolder(ctx context.Context, path string, ready func()) error {
	folder, err := os.OpenRoot(path)
	if err != nil {
		return lcfs.E(opStart, lcfs.KindOf(err), err)
	}
	defer folder.Close()
	ready()
	for wait.LoopsOf(ctx).Sleep(ctx, watchEvery) == nil {
		if _, err := folder.Lstat(pki.IdentityFile); errors.Is(err, fs.ErrNotExist) {
			return lcfs.Errorf("run cluster", lcfs.IO, "%s was deleted, or moved to another disk", path).
				WithRemedy("if it was moved, mount with the new --data-dir, and check the files with 'lcfs verify': " +
					"the changes since the move began may be lost")
		}
	}
	return nil
}
