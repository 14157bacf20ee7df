package treecopy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Dir is an open directory.
type Dir struct {
	f    *os.File
	Path string // for messages; below maxPath, it is that of the last directory above

	// Below maxPath, these lead back to the directory at Path, which may be closed.
	above *Dir
	name  string

	depth int  // below the directory of Open
	plain bool // new files inherit nothing here, and no other user can change that; false if unknown
}

// Open opens the directory at path.
func Open(path string) (*Dir, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return &Dir{f: f, Path: path}, nil
}

// Close closes the directory.
func (d *Dir) Close() { _ = d.f.Close() }

// Fd returns the descriptor, which is valid until Close.
func (d *Dir) Fd() int { return int(d.f.Fd()) }

// Sync makes the directory's names durable.
func (d *Dir) Sync() error { return d.f.Sync() }

// Dir opens a subdirectory of d. It does not follow a symbolic link.
func (d *Dir) Dir(name string) (*Dir, error) {
	f, err := d.OpenFile(name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return d.newSubdir(name, f), nil
}

// openExpectedDir is like Dir, but fails unless the directory is the inode that is describes.
func (d *Dir) openExpectedDir(name string, is *unix.Stat_t) (*Dir, error) {
	f, err := d.openExpectedFile(name, is, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	return d.newSubdir(name, f), nil
}

// maxPath is the longest Path. The kernel takes it with any name behind it. Without a limit, the
// paths of a deep tree would take memory by the square of its depth.
const maxPath = unix.PathMax - 2 - unix.NAME_MAX

// newSubdir returns the Dir for f, which is the subdirectory name.
func (d *Dir) newSubdir(name string, f *os.File) *Dir {
	sub := &Dir{f: f, Path: d.path(name), depth: d.depth + 1}
	if d.above != nil || len(sub.Path) > maxPath {
		sub.Path, sub.above, sub.name = d.Path, d, name
	}
	return sub
}

// path returns the path of name, which is only good for messages if d lies below maxPath.
func (d *Dir) path(name string) string {
	if d.above != nil {
		return abridgePath(d.Path, name)
	}
	return filepath.Join(d.Path, name)
}

// abridgePath names a file far below path, for messages.
func abridgePath(path, name string) string { return fmt.Sprintf("%.200s…/%s", path, name) }

// reopen opens d again, given that its Path is now this one.
func (d *Dir) reopen(path string) (*Dir, error) {
	if d.above == nil {
		return Open(path)
	}
	above, err := d.above.reopen(path)
	if err != nil {
		return nil, err
	}
	defer above.Close()
	return above.Dir(d.name)
}

// OpenFile opens name in d. It does not follow a symbolic link.
func (d *Dir) OpenFile(name string, flags int, mode uint32) (*os.File, error) {
	for {
		fd, err := unix.Openat(d.Fd(), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
		if err == nil {
			return os.NewFile(uintptr(fd), d.path(name)), nil
		}
		if flags&unix.O_TMPFILE == unix.O_DIRECTORY && isMissingFromSnapshot(d.procPath(name), err) {
			err = ErrLacking
		}
		if !errors.Is(err, unix.EINTR) {
			return nil, d.pathError("open", name, err)
		}
	}
}

// ErrLacking is the error for the top directory of a project that a snapshot lacks.
var ErrLacking = errors.New("the snapshot lacks this project, because its snapshots were off")

// isMissingFromSnapshot reports whether err, the error of opening a directory in a mount, means
// ErrLacking. The kernel checks permissions itself, so any other EACCES comes from the mount.
func isMissingFromSnapshot(path string, err error) bool {
	return errors.Is(err, unix.EACCES) && unix.Access(path, unix.R_OK) == nil
}

// isReadOnly reports whether d lacks u+w, and this user may not write it.
func (d *Dir) isReadOnly() bool {
	var st unix.Stat_t
	return unix.Fstat(d.Fd(), &st) == nil && st.Mode&0o200 == 0 &&
		unix.Faccessat(d.Fd(), ".", unix.W_OK, unix.AT_EACCESS) != nil
}

// setWritable sets or clears the owner's right to write d. It fails rather than lose another bit.
func (d *Dir) setWritable(writable bool) error {
	is, err := d.statExisting(".")
	if err != nil {
		return err
	}
	if is.Mode&unix.S_ISGID != 0 && isOutsideGroup(is.Gid) {
		return unix.EPERM
	}
	if is.Mode &^= 0o200; writable {
		is.Mode |= 0o200
	}
	return d.pathError("set attributes of", "", unix.Chmod(procFDPath(d.f), is.Mode&0o7777))
}

// explainReadOnly adds a remedy to the error of changing a name in d, if the mode of d forbids
// that. A step changes the mode of a live directory only if the run after a kill would mend it.
func (d *Dir) explainReadOnly(err error) error {
	if !errors.Is(err, unix.EACCES) || !d.isReadOnly() {
		return err
	}
	return fmt.Errorf("%w; the directory %s is read-only, and needs 'chmod u+w'", err, d.path(""))
}

// errSwapped means that another process gave the name to another file in the meantime.
var errSwapped = errors.New("it was replaced by another file meanwhile")

// openExpectedFile is like OpenFile, but fails unless the file is the inode that is describes.
func (d *Dir) openExpectedFile(name string, is *unix.Stat_t, flags int) (*os.File, error) {
	f, err := d.OpenFile(name, flags|unix.O_NONBLOCK, 0) // opening a pipe would wait for a writer
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &st); err == nil && (st.Dev != is.Dev || st.Ino != is.Ino) {
		err = errSwapped
	}
	if err != nil {
		f.Close()
		return nil, d.pathError("open", name, err)
	}
	return f, nil
}

// createDir creates a directory and opens it. If another process swaps the directory in between,
// createDir accepts the substitute only if it is empty and belongs to this user.
//
// The directory is private, unless a later chmod to the mode of like would cost its set-group-ID
// bit. like may be zero.
func (d *Dir) createDir(name string, like sourceFile) (*Dir, error) {
	mode := uint32(0o700)
	if like.Stat_t != nil && like.Mode&unix.S_ISGID != 0 && d.lendsGroup(like.Gid) &&
		d.lacksACL(".", acls[1]) && like.dir.lacksACL(like.name, acls[0]) {
		mode |= like.Mode & 0o1777
	}
	if err := unix.Mkdirat(d.Fd(), name, mode); err != nil {
		return nil, d.pathError("make", name, err)
	}
	made, err := d.Dir(name)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	err = unix.Fstat(made.Fd(), &st)
	if in, _ := made.f.Readdirnames(1); err == nil && (len(in) > 0 || int(st.Uid) != os.Geteuid()) {
		err = errSwapped
	}
	if err != nil {
		made.Close()
		return nil, d.pathError("make", name, err)
	}
	return made, nil
}

// openNewNode opens a link or device that this process has just created, in order to set its
// attributes. The file must have the type and device number of like.
func (d *Dir) openNewNode(name string, like *unix.Stat_t) (*os.File, error) {
	f, err := d.OpenFile(name, unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	err = unix.Fstat(int(f.Fd()), &st)
	if alike := st.Mode&unix.S_IFMT == like.Mode&unix.S_IFMT && st.Rdev == like.Rdev; err == nil &&
		(!alike || int(st.Uid) != os.Geteuid()) {
		err = errSwapped
	}
	if err != nil {
		f.Close()
		return nil, d.pathError("make", name, err)
	}
	return f, nil
}

// listNames lists the directory. It works only once for each Dir.
func (d *Dir) listNames() ([]string, error) { return d.f.Readdirnames(-1) }

// Names lists the directory as it is now.
func (d *Dir) Names() ([]string, error) {
	again, err := d.Dir(".")
	if err != nil {
		return nil, err
	}
	defer again.Close()
	return again.listNames()
}

// stat returns the attributes of name, or nil if name does not exist.
func (d *Dir) stat(name string) (*unix.Stat_t, error) {
	var st unix.Stat_t
	err := unix.Fstatat(d.Fd(), name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	return &st, d.pathError("stat", name, err)
}

// statExisting is like stat, for a name that must exist.
func (d *Dir) statExisting(name string) (*unix.Stat_t, error) {
	st, err := d.stat(name)
	if err == nil && st == nil {
		err = d.pathError("stat", name, unix.ENOENT)
	}
	return st, err
}

// procPath returns a path to name in d that stays valid if d is renamed, for system calls that take
// no descriptor.
func (d *Dir) procPath(name string) string { return procFDPath(d.f) + "/" + name }

// procFDPath returns a path that leads to an open file.
func procFDPath(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

func (d *Dir) pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: d.path(name), Err: err}
}
