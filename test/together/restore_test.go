package together

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

func (r *rig) backupFile() string { return filepath.Join(r.Dir, "backup") }

// recordBackup holds the programs while save fills backupFile, so that the model knows the content.
func (r *rig) recordBackup(save func()) {
	r.settle(func() {
		for _, mount := range r.listAllMounts() {
			r.lcfs("sync", mount)
		}
		save()
		r.backup = map[*rig]model{}
		for _, v := range r.volumes {
			r.backup[v] = v.now()
		}
	})
}

func (r *rig) backUp() { r.recordBackup(func() { r.lcfs("backup", r.backupFile()) }) }

// fetchBackup has the masters write their automatic backups, and copies one.
func (r *rig) fetchBackup() {
	r.recordBackup(func() {
		began := time.Now()
		r.lcfs("set", "backup-every=10s")
		s := r.awaitStatus("a new automatic backup", func(s *status.Cluster) bool {
			return s.Backups.Automatic != nil && s.Backups.Automatic.Time.After(began)
		})
		r.lcfs("set", "backup-every=24h")
		files, err := filepath.Glob(r.dataDir(string(s.Backups.Automatic.Master)) + "/backups/*.backup")
		r.Must(err)
		newest, err := os.ReadFile(slices.Max(files))
		r.Must(errors.Join(err, os.WriteFile(r.backupFile(), newest, 0o600)))
	})
}

// awaitCompaction leaves a small file alone in its chunk after a backup, and waits until a mount
// has moved the file. A restore then needs the old chunk.
func (r *rig) awaitCompaction() {
	const pieces = 8 // of garbage; one large file would get a chunk of its own
	area, old := chooseOne(r, areas...), ""
	small, garbage := area+"/small", area+"/garbage-"
	locate := func() string {
		info, err := r.inspect(filepath.Join(r.Mounts[0], small))
		r.Must(err)
		return info.Chunks[0].ID
	}
	r.settle(func() {
		r.closeChunks()
		r.storeFile(small, 10<<10)
		for i := range pieces {
			r.storeBulk(fmt.Sprint(garbage, i), 300<<10)
		}
		old = locate()
		r.closeChunks()
	})
	chooseOne(r, r.backUp, r.fetchBackup)()
	for i := range pieces {
		r.removeAll(fmt.Sprint(garbage, i))
	}
	cluster.Wait(r, "a mount to compact chunk "+old, func() error {
		r.stopIfFailed()
		r.deleteOtherSnapshots() // a scheduled one may keep the garbage
		if locate() == old {
			return errors.New(small + " is still there")
		}
		return nil
	})
}

// restoreMasters loses all masters, and follows the recipe of docs/12-repair.md. One mount of the
// first volume stays, and both of the lasting one. Two of the lost masters then come back.
func (r *rig) restoreMasters() { r.restoreMastersAfter(func() {}) }

// restoreMastersAfter is restoreMasters with a step between the loss and the restore.
func (r *rig) restoreMastersAfter(mistake func()) {
	if r.backup == nil {
		r.backUp()
		r.rest()
	}
	lasting := r.volumes[1]
	if r.Rand.IntN(2) == 0 { // so that the backup has an old keyring
		lasting.rotateKey()
	}
	r.awaitSpare()
	defer r.excuse("", 1)()
	var replaced []string
	r.settle(func() {
		const later = "/after-the-backup"
		for _, v := range r.volumes {
			r.Must(os.Mkdir(v.Mounts[0]+later, 0o755))
			r.lcfs("sync", v.Mounts[0])
		}
		r.End("mount-2")
		r.ExpectLoss(r, "mount-1", lasting.mountName(0), lasting.mountName(1))
		if r.restored { // masters that begin twice from one backup end the new sessions, too
			r.ExpectLoss(r, "mount-2")
		}
		replaced = r.killMasters()
		mistake()
		r.restoreFirstMaster(r.backupFile())
		r.addServers("master", masters)
		r.lcfs("key", "publish", "--volume", lasting.volume)
		for _, mount := range r.listAllMounts() {
			cluster.Wait(r, mount+" to go back", func() error {
				if _, err := os.Stat(mount + later); !errors.Is(err, fs.ErrNotExist) {
					return errors.Join(err, errors.New("it has "+later))
				}
				return nil
			})
		}
		r.lcfs("set", "backup-every=24h") // as before fetchBackup
		r.destroyPassingVolume()
		r.removeDamaged()
		lasting.removeDamaged()
		for _, mount := range r.listAllMounts() {
			r.lcfs("sync", mount) // so that no later snapshot has the damaged files
		}
		r.followAdvice()
		r.deleteOtherSnapshots()
		r.checkVolume(r.Mounts[1])
		lasting.remount(1)
		lasting.checkVolume(lasting.Mounts[1])
		for _, c := range r.awaitLeader().Chunkservers {
			if c.State != status.Left {
				r.takeOutDead(string(c.ID), "drain")
			}
		}
	})
	r.restored = true
	r.awaitSpare()
	r.restartReplaced(replaced)
}

// killMasters kills all masters. It returns all but the first, which leave and keep their data.
func (r *rig) killMasters() (replaced []string) {
	old := r.listServers("master")
	for _, name := range old {
		r.Kill(r, name)
	}
	for _, name := range old[1:] {
		r.renameMark(name, ".joined", ".left")
	}
	return old[1:]
}

// restoreFirstMaster restores a backup in the place of the master that killMasters has kept.
func (r *rig) restoreFirstMaster(backup string) {
	name := r.listServers("master")[0]
	if r.Running(name) {
		r.End(name)
	}
	r.Must(os.RemoveAll(r.dataDir(name)))
	r.lcfs("restore", backup, "--id", name, "--data-dir", r.dataDir(name))
}

// removeDamaged takes the model back to the backup. It removes the files that were changed or
// deleted since, as their chunks may be gone, and forgets the deleted snapshots. All others have to
// be whole.
func (r *rig) removeDamaged() {
	lost, backup := r.now(), r.backup[r]
	r.update(func(m *model) {
		*m = backup.clone()
		maps.DeleteFunc(m.snapshots, func(name string, _ snapshot) bool { return lost.snapshots[name].files == nil })
	})
	unchanged := slices.Collect(maps.Values(lost.files))
	for path, v := range backup.files {
		if !slices.Contains(unchanged, v) {
			r.Must(r.owner.remove(path))
		}
	}
	r.note("  %d of %d files are unchanged", len(r.now().files), len(backup.files))
}
