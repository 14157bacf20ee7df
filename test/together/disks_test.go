package together

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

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
