package together

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/heal"
)

// chunkDisks are the disks of each chunkserver, by the endings that scripts/cluster-up knows. The
// servers share one filesystem of each kind, and the masters have another one. Other files fill the
// fast one beyond three quarters, so each closed replica moves.
var chunkDisks = []chunkDisk{{".fast", 640 << 20, 484 << 20}, {".disk", 2 << 30, 0}, {"", 16 << 30, 0}}

type chunkDisk struct {
	ending       string
	size, others int64 // the size is mostly for what open chunks reserve
}

func (r *rig) pointOf(d chunkDisk) string { return r.disk + "-chunks" + d.ending }

func (r *rig) mountChunkDisks(t *testing.T) {
	for _, d := range chunkDisks {
		heal.SmallDisk(t, r.pointOf(d), fmt.Sprint(d.size))
		f, err := os.Create(r.pointOf(d) + "/others")
		if err = errors.Join(err, syscall.Fallocate(int(f.Fd()), 0, 0, d.others+1), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// giveChunkDisks prepares the first n chunkservers, unless they have their disks.
func (r *rig) giveChunkDisks(n int) error {
	err := os.MkdirAll(r.disk+"/data", 0o755)
	for i := range n {
		for _, d := range chunkDisks {
			dir := filepath.Join(r.pointOf(d), heal.Server(i))
			link := filepath.Join(r.disk, "data", heal.Server(i)+d.ending)
			if _, missing := os.Lstat(link); missing != nil {
				err = errors.Join(err, os.Mkdir(dir, 0o700), os.Symlink(dir, link))
			}
		}
	}
	return err
}

// listDisks returns the directories that a server may have, the fast one first.
func (r *rig) listDisks(server string) (dirs []string) {
	if _, err := os.Readlink(r.dataDir(server)); err != nil { // a master
		return []string{r.dataDir(server)}
	}
	for _, d := range chunkDisks {
		dirs = append(dirs, filepath.Join(r.pointOf(d), server))
	}
	return dirs
}

// hasFile reports whether a disk of a chunkserver has a file. It looks twice, as the file may move.
func (r *rig) hasFile(server, path string) bool {
	return slices.ContainsFunc(slices.Repeat(r.listDisks(server), 2), func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, path))
		return err == nil
	})
}

// reorderDisks restarts a chunkserver with its disks in a random order, which it keeps.
func (r *rig) reorderDisks() {
	name := chooseOne(r, r.listServers("chunkserver")...)
	r.setDisks(name, -1)
	r.restart(name)
}

// withholdDisk lets a chunkserver run without one of its disks for a while. Once the disk is back,
// the administrator empties the quarantine, as the status advises.
func (r *rig) withholdDisk() {
	name := chooseOne(r, r.listServers("chunkserver")...)
	defer r.excuse("", chunkservers-1)()
	r.returned = append(r.returned, name)
	r.setDisks(name, r.Rand.IntN(len(chunkDisks)))
	r.restart(name)
	r.awaitStatus("the missing disk", func(s *status.Cluster) bool {
		return slices.ContainsFunc(s.Chunkservers, func(c status.Chunkserver) bool {
			return string(c.ID) == name && len(c.Sick) == 1 && c.Sick[0].Missing
		})
	})
	r.rest()
	r.setDisks(name, -1)
	r.restart(name)
	r.settle(func() { r.checkHealth(nil) })
	for _, dir := range r.listDisks(name) {
		files, _ := filepath.Glob(dir + "/quarantine/*") // a valid pattern
		for _, file := range files {
			r.Must(os.RemoveAll(file))
		}
	}
}

// setDisks shuffles the disks for the next starts of a chunkserver. The one with the index away in
// chunkDisks, if there is one, gives way to a bare mount point.
func (r *rig) setDisks(name string, away int) {
	var dirs []string
	for i, d := range chunkDisks {
		if dirs = append(dirs, r.dataDir(name)+d.ending); i == away {
			dirs[i] = r.TempDir()
		}
	}
	fast := dirs[0]
	r.Rand.Shuffle(len(dirs), func(i, j int) { dirs[i], dirs[j] = dirs[j], dirs[i] })
	r.note("  %s gets the disks %v", name, dirs)
	r.Must(r.SetDisks(name, dirs, fast))
}

// isOnReturnedServer reports whether a file below data belongs to a server whose disk was away.
func (r *rig) isOnReturnedServer(path string) bool {
	dir := filepath.Dir(filepath.Dir(path))
	return slices.Contains(r.returned, strings.TrimSuffix(filepath.Base(dir), filepath.Ext(dir)))
}

// restoreDisks undoes leaveFree.
func (r *rig) restoreDisks() {
	for _, d := range chunkDisks {
		r.Must(resize(r.pointOf(d), d.size))
	}
}

// furtherFree leaves a further disk room for small files, but for no chunk.
const furtherFree = 2 << 20

// leaveFree resizes the chunkservers' disks so that the first one has so many free bytes, and the
// others are full.
func (r *rig) leaveFree(free int64) (err error) {
	for _, d := range chunkDisks {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(r.pointOf(d), &disk); err != nil {
			return err
		}
		left := int64(furtherFree)
		if d.ending == "" {
			left = free
		}
		err = errors.Join(err, resize(r.pointOf(d), int64(disk.Blocks-disk.Bfree)*int64(disk.Bsize)+left))
	}
	return err
}

func resize(dir string, size int64) error {
	return syscall.Mount("", dir, "", syscall.MS_REMOUNT, fmt.Sprint("size=", size))
}
