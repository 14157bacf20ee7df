package lossfs

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// clone copies one directory of the disk as it is at this moment. With power, what was not synced
// stays so in the copy, as after kill -9. Without, it is lost there as lose says. Nobody else may
// know the new directory yet.
func (j *journal) clone(from, to string, power bool, seed uint64) (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	c := &cloner{old: j, files: map[uint64]string{}, dirs: map[int]int{}, trash: map[place]place{},
		journal: journal{files: map[uint64]*content{}, dirs: map[uint64]int{}, trash: j.trash}}
	if err := c.cloneTree(from, to); err != nil {
		return err
	}
	for _, n := range j.names {
		if err := c.cloneNameChange(n); err != nil {
			return err
		}
	}
	if power {
		maps.Copy(j.files, c.journal.files)
		maps.Copy(j.dirs, c.journal.dirs)
		j.names = append(j.names, c.journal.names...)
		return nil
	}
	err = c.loseUnsynced(seed)
	for _, p := range c.trash {
		_ = os.RemoveAll(p.path())
	}
	for _, f := range c.journal.files {
		_ = unix.Close(f.fd)
	}
	for _, fd := range c.journal.dirs {
		_ = unix.Close(fd)
	}
	return err
}

// cloner is the journal of the copy, and what stands for what in it.
type cloner struct {
	journal
	old   *journal
	files map[uint64]string // copies, by the inode of the original
	dirs  map[int]int       // open directories
	trash map[place]place
}

func (c *cloner) cloneTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		var st unix.Stat_t
		if err := unix.Lstat(path, &st); err != nil {
			return err
		}
		if !e.IsDir() && !e.Type().IsRegular() { // a socket
			return unix.Mknod(filepath.Join(to, rel), st.Mode, int(st.Rdev))
		}
		if !e.IsDir() {
			return c.cloneFile(path, filepath.Join(to, rel), &st)
		}
		if err := os.Mkdir(filepath.Join(to, rel), e.Type().Perm()|0o700); err != nil {
			return err
		}
		if fd, ok := c.old.dirs[st.Ino]; ok {
			var copied unix.Stat_t
			if err := unix.Lstat(filepath.Join(to, rel), &copied); err != nil {
				return err
			}
			c.dirs[fd] = c.openDirOnce(copied.Ino, filepath.Join(to, rel))
		}
		return nil
	})
}

// cloneFile copies a file, once if it has several names.
func (c *cloner) cloneFile(from, to string, st *unix.Stat_t) error {
	if first, ok := c.files[st.Ino]; ok {
		return os.Link(first, to)
	}
	c.files[st.Ino] = to
	if err := copyFile(from, to, st); err != nil {
		return err
	}
	old := c.old.files[st.Ino]
	if old == nil {
		return nil
	}
	fd, err := unix.Open(to, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	var copied unix.Stat_t
	if err := unix.Fstat(fd, &copied); err != nil {
		return err
	}
	c.journal.files[copied.Ino] = &content{fd: fd, writes: slices.Clone(old.writes)}
	return nil
}

// copyFile leaves out what is zero: masters keep large files of zeros ready.
func copyFile(from, to string, st *unix.Stat_t) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, os.FileMode(st.Mode&0o777))
	if err != nil {
		return err
	}
	defer out.Close()
	p := make([]byte, 256<<10)
	for off := int64(0); off < st.Size; {
		n, err := in.ReadAt(p[:min(int64(len(p)), st.Size-off)], off)
		if n == 0 {
			return err
		}
		if slices.ContainsFunc(p[:n], func(b byte) bool { return b != 0 }) {
			if _, err := out.WriteAt(p[:n], off); err != nil {
				return err
			}
		}
		off += int64(n)
	}
	if err := out.Truncate(st.Size); err != nil {
		return err
	}
	return os.Chtimes(to, time.Unix(st.Atim.Unix()), time.Unix(st.Mtim.Unix()))
}

// cloneNameChange takes over what happened to names in the directory that is copied.
func (c *cloner) cloneNameChange(n nameChange) (err error) {
	var copied nameChange
	for from, to := range map[*place]*place{&n.from: &copied.from, &n.to: &copied.to, &n.replaced: &copied.replaced} {
		switch dir, inside := c.dirs[from.dir]; {
		case *from == place{}:
		case inside:
			*to = place{dir, from.name}
		case from.dir != c.old.trash:
			return nil // elsewhere
		}
	}
	if copied.from == (place{}) && copied.to == (place{}) {
		return nil
	}
	if n.to.dir == c.old.trash {
		copied.to, err = c.cloneTrashed(n.to)
	}
	if err == nil && n.replaced != (place{}) {
		copied.replaced, err = c.cloneTrashed(n.replaced)
	}
	c.names = append(c.names, copied)
	return err
}

// cloneTrashed copies what may come back.
func (c *cloner) cloneTrashed(p place) (place, error) {
	to := place{c.old.trash, ""}
	c.old.trashed++
	to.name = strconv.Itoa(c.old.trashed)
	c.trash[p] = to
	return to, c.cloneTree(p.path(), to.path())
}
