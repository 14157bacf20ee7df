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

// furtherDisks are the disks of each chunkserver beside its first one, by the endings that
// scripts/cluster-up knows. The servers share one filesystem of each kind. Other files fill the
// fast one beyond three quarters, so each closed replica moves.
var furtherDisks = []struct {
	ending       string
	size, others int64
}{{".fast", 640 << 20, 484 << 20}, {".disk", 2 << 30, 0}}

func (r *rig) mountFurtherDisks(t *testing.T) {
	for _, d := range furtherDisks {
		heal.SmallDisk(t, r.disk+d.ending, fmt.Sprint(d.size))
		f, err := os.Create(r.disk + d.ending + "/others")
		if err = errors.Join(err, syscall.Fallocate(int(f.Fd()), 0, 0, d.others+1), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// giveFurtherDisks prepares the first n chunkservers, unless they have their disks.
func (r *rig) giveFurtherDisks(n int) error {
	err := os.MkdirAll(r.disk+"/data", 0o755)
	for i := range n {
		for _, d := range furtherDisks {
			dir := filepath.Join(r.disk+d.ending, heal.Server(i))
			link := filepath.Join(r.disk, "data", heal.Server(i)+d.ending)
			if _, missing := os.Lstat(link); missing != nil {
				err = errors.Join(err, os.Mkdir(dir, 0o700), os.Symlink(dir, link))
			}
		}
	}
	return err
}

// listDisks returns the directories of a server, the fast one first.
func (r *rig) listDisks(server string) (dirs []string) {
	for _, d := range furtherDisks {
		dirs = append(dirs, filepath.Join(r.disk+d.ending, server))
	}
	return append(dirs, r.dataDir(server))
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
	r.Must(resize(r.disk, diskSize))
	for _, d := range furtherDisks {
		r.Must(resize(r.disk+d.ending, d.size))
	}
}

// furtherFree leaves a further disk room for small files, but for no chunk.
const furtherFree = 2 << 20

// leaveFree resizes the disks so that the first one has so many free bytes, and the others are
// full.
func (r *rig) leaveFree(free int64) error {
	shrink := func(dir string, free int64) error {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(dir, &disk); err != nil {
			return err
		}
		return resize(dir, int64(disk.Blocks-disk.Bfree)*int64(disk.Bsize)+free)
	}
	err := shrink(r.disk, free)
	for _, d := range furtherDisks {
		err = errors.Join(err, shrink(r.disk+d.ending, furtherFree))
	}
	return err
}

func resize(dir string, size any) error {
	return syscall.Mount("", dir, "", syscall.MS_REMOUNT, fmt.Sprint("size=", size))
}
