package platform

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// CopyAccessList gives the file to the access control list of the file from, or takes its list
// away if from has none.
func CopyAccessList(from, to string) error {
	const name = "system.posix_acl_access"
	list := make([]byte, 64<<10) // the largest attribute
	n, err := unix.Lgetxattr(from, name, list)
	if err == nil {
		return unix.Lsetxattr(to, name, list[:n], 0)
	}
	if err == unix.ENODATA {
		err = unix.Lremovexattr(to, name)
	}
	if err == unix.ENODATA || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// WriteBack hands a file's bytes to the disk. That does not make them durable, but a journal then
// keeps no later change of the file without them.
func WriteBack(f *os.File) error {
	if mayBeStacked(f) {
		return f.Sync()
	}
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	if errors.Is(err, errors.ErrUnsupported) {
		return f.Sync()
	}
	return err
}

// mayBeStacked reports whether another filesystem may hold a file's bytes. sync_file_range succeeds
// without reaching that one.
func mayBeStacked(f *os.File) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &st) != nil || st.Type == unix.OVERLAYFS_SUPER_MAGIC ||
		st.Type == unix.FUSE_SUPER_MAGIC || st.Type == unix.ECRYPTFS_SUPER_MAGIC
}

// WatchMappings tries to make the next store through a mapping change the file's times, and reports
// whether that is certain. Linux sets them only when a page becomes dirty, so this starts the
// write-back.
func WatchMappings(f *os.File) bool {
	const start = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE
	var st unix.Statfs_t
	if unix.SyncFileRange(int(f.Fd()), 0, 0, start) != nil || unix.Fstatfs(int(f.Fd()), &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return Native
	case unix.OVERLAYFS_SUPER_MAGIC:
		_ = SyncData(f) // only a sync reaches the upper layer, which may still be a tmpfs
	}
	return false
}

// ReadCtime returns the time of an open file's last change, in any unit, or 0 if it is not known.
func ReadCtime(f *os.File) int64 {
	var st syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &st) != nil {
		return 0
	}
	return st.Ctim.Nano()
}
