package histories

import (
	"encoding/binary"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// kernel makes the calls in a real mount. It has the descriptors of the directories.
type kernel [dirs]int

var _ System = (*kernel)(nil)

// enter opens the directories of a history, which have just been made in other mounts.
func (k *kernel) enter(mount, name string) (inos [dirs]uint64, err error) {
	for i, dir := range []string{"", "a", "b"} {
		var st unix.Stat_t
		k[i], err = unix.Open(filepath.Join(mount, name, dir), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err == nil {
			err = unix.Fstat(k[i], &st)
		}
		if err != nil {
			return inos, err
		}
		inos[i] = st.Ino
	}
	return inos, nil
}

func (k *kernel) leave() {
	for _, fd := range k {
		_ = unix.Close(fd)
	}
}

func (k *kernel) Open(dir int, name string, flags int) (File, uint64, error) {
	fd, err := unix.Openat(k[dir], name, flags|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o644)
	if err != nil {
		return nil, 0, unifyMountGone(err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		_ = unix.Close(fd)
		return nil, 0, unifyMountGone(err)
	}
	return file(fd), st.Ino, nil
}

// unifyMountGone returns one number to all that says that the mount has gone.
func unifyMountGone(err error) error {
	if err == unix.ECONNABORTED {
		return unix.ENOTCONN
	}
	return err
}

func (k *kernel) Stat(dir int, name string) (st unix.Stat_t, err error) {
	err = unix.Fstatat(k[dir], name, &st, unix.AT_SYMLINK_NOFOLLOW)
	return st, unifyMountGone(err)
}

func (k *kernel) List(dir int) (map[string]uint64, error) {
	fd, err := unix.Openat(k[dir], ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, unifyMountGone(err)
	}
	defer unix.Close(fd)
	found, p := map[string]uint64{}, make([]byte, 4096)
	for {
		n, err := unix.ReadDirent(fd, p)
		if n <= 0 || err != nil {
			return found, unifyMountGone(err)
		}
		parseDirents(p[:n], found)
	}
}

// parseDirents reads what getdents(2) gives, without "." and "..".
func parseDirents(p []byte, found map[string]uint64) {
	// struct linux_dirent64: inode number, offset, length of the record, type; then the name
	const head = 19
	for len(p) > 0 {
		record := p[:binary.NativeEndian.Uint16(p[16:])]
		p = p[len(record):]
		if name := unix.ByteSliceToString(record[head:]); name != "." && name != ".." {
			found[name] = binary.NativeEndian.Uint64(record)
		}
	}
}

func (k *kernel) Mkdir(dir int, name string) error {
	return unifyMountGone(unix.Mkdirat(k[dir], name, 0o755))
}

func (k *kernel) Unlink(dir int, name string) error {
	return unifyMountGone(unix.Unlinkat(k[dir], name, 0))
}

func (k *kernel) Rmdir(dir int, name string) error {
	return unifyMountGone(unix.Unlinkat(k[dir], name, unix.AT_REMOVEDIR))
}

func (k *kernel) Rename(dir int, name string, to int, newName string) error {
	return unifyMountGone(unix.Renameat(k[dir], name, k[to], newName))
}

func (k *kernel) Link(dir int, name string, to int, newName string) error {
	return unifyMountGone(unix.Linkat(k[dir], name, k[to], newName, 0))
}

// file is a descriptor.
type file int

func (f file) ReadAt(p []byte, off int64) (int, error) {
	n, err := unix.Pread(int(f), p, off)
	return n, unifyMountGone(err)
}

func (f file) WriteAt(p []byte, off int64) (int, error) {
	n, err := unix.Pwrite(int(f), p, off)
	return n, unifyMountGone(err)
}

func (f file) Truncate(size int64) error { return unifyMountGone(unix.Ftruncate(int(f), size)) }
func (f file) Sync() error               { return unifyMountGone(unix.Fsync(int(f))) }
func (f file) Lock(how int) error        { return unifyMountGone(unix.Flock(int(f), how)) }
func (f file) Close() error              { return unifyMountGone(unix.Close(int(f))) }
