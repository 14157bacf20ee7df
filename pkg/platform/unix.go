//go:build unix

package platform

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Flags of os.OpenFile.
const (
	OnlyDir   = unix.O_DIRECTORY                  // refuses all but directories
	PlainOpen = unix.O_NOFOLLOW | unix.O_NONBLOCK // follows no link, and waits for no pipe
)

// Lock locks a whole file until Unlock, or until the process ends.
func Lock(f Descriptor, mode LockMode) error {
	how := unix.LOCK_EX
	if mode&Shared != 0 {
		how = unix.LOCK_SH
	}
	if mode&NoWait != 0 {
		how |= unix.LOCK_NB
	}
	if err := unix.Flock(int(f.Fd()), how); err != unix.EWOULDBLOCK {
		return err
	}
	return ErrLocked
}

// Unlock ends the lock of Lock.
func Unlock(f Descriptor) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// OpenDirLock opens the file whose lock stands for a directory.
func OpenDirLock(dir string) (*os.File, error) { return os.Open(dir) }

// MkdirPrivate creates a directory that only this user can enter.
func MkdirPrivate(dir string) error { return os.Mkdir(dir, 0o700) }

// CreatePrivate creates a new file that only this user can open. It may be renamed while it is
// open.
func CreatePrivate(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// IsPrivate reports whether only the owner of a file and the administrators have access to it.
func IsPrivate(_ string, info fs.FileInfo) bool { return info.Mode().Perm()&0o077 == 0 }

// AdvisePrivate returns the remedy for a file that is not private.
func AdvisePrivate(path string) string { return "run 'chmod 600 " + path + "'" }

// IsErrno is errors.Is. On Windows, it also knows the system's own codes for common errors.
func IsErrno(err error, want syscall.Errno) bool { return errors.Is(err, want) }

// InodeOf returns the number of a local file, or 0.
func InodeOf(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
}

// RetryWhileOpen calls rename. Only Windows refuses to replace an open file.
func RetryWhileOpen(rename func() error) error { return rename() }

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// CheckWritable returns an error if this process may not create files in dir.
func CheckWritable(dir string) error {
	return unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS)
}

// OwnerOf returns the user and the group of a local file.
func OwnerOf(info fs.FileInfo) (uid, gid int) {
	st := info.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid)
}

// OpenTerminal opens the terminal of this process for reading.
func OpenTerminal() (*os.File, error) { return os.Open("/dev/tty") }

// InBackground reports whether a read from the terminal would stop this process.
func InBackground(terminal *os.File) bool {
	front, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP) // fails without job control
	return err == nil && int(int32(front)) != unix.Getpgrp()
}

// EnableEscapes reports whether a terminal takes escape sequences, and makes it do so if it can.
func EnableEscapes(*os.File) bool { return true }

// IsSystemJunction reports whether an entry is one of the hidden junctions that Windows keeps for
// old programs, such as "My Music" in Documents.
func IsSystemJunction(fs.DirEntry) bool { return false }

// SetLinkTime sets both times of a symbolic link itself.
func SetLinkTime(path string, t time.Time) error {
	stamp, err := unix.TimeToTimespec(t)
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{stamp, stamp}, unix.AT_SYMLINK_NOFOLLOW)
}
