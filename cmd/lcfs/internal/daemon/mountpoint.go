package daemon

import (
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
)

// closedMode is the mode of a bare mount point that takes no files. A mount would hide them, and
// they would not be encrypted. Nobody may enter it: rsync and tar would make it writable.
const closedMode = 0o400

var errTaken = errors.New("something is mounted there already")

// bareDir is a locked mount point. Its file leads to the directory even after a mount has covered
// it. The file is nil if the user may not read the directory.
type bareDir struct{ file *os.File }

// lockMountPoint keeps other processes from mounting at point until unlock, and fails if something
// is mounted there. Without it, the second of two simultaneous mounts would cover the first. It
// waits only briefly, because the lock's holder may be waiting for this process, as in "flock POINT
// lcfs mount POINT".
func lockMountPoint(point string) (bare bareDir, err error) {
	const poll, limit = 10 * time.Millisecond, 2 * time.Second
	if f, err := os.Open(point); err == nil { // a user who may mount there can usually read it
		bare.file = f
		for end := time.Now().Add(limit); unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == unix.EWOULDBLOCK &&
			time.Now().Before(end); {
			time.Sleep(poll)
		}
	}
	if Mounted(point) {
		bare.unlock()
		return bareDir{}, errTaken
	}
	return bare, nil
}

func (b bareDir) unlock() {
	if b.file != nil {
		_ = disk.Unlock(b.file)
	}
}

// allowWriting opens a closed directory of this user until restore, because fusermount3 mounts only
// where its user may write.
func (b bareDir) allowWriting() (restore func() error) {
	info, err := b.file.Stat()
	if err != nil || !IsClosedDir(info) || b.file.Chmod(info.Mode()|0o700) != nil { // fusermount3 reports the rest
		return func() error { return nil }
	}
	return func() error { return b.file.Chmod(info.Mode()) }
}

// IsClosedDir reports whether this user owns a directory, and may not write there.
func IsClosedDir(info os.FileInfo) bool {
	owner, _ := platform.OwnerOf(info)
	return info.Mode()&0o200 == 0 && owner == os.Geteuid() && owner != 0
}

// CloseMountPoint makes an empty directory refuse files while nothing is mounted there. Kind
// NotEmpty: the directory has files, and stays as it is.
func CloseMountPoint(point string) error {
	bare, err := lockMountPoint(point)
	if err != nil {
		return err
	}
	defer bare.unlock()
	if _, err := bare.file.Readdirnames(1); err == nil {
		return lcfs.Errorf("close mount point", lcfs.NotEmpty, "it has files")
	} else if err != io.EOF {
		return err
	}
	return bare.file.Chmod(closedMode)
}

// ReopenMountPoint undoes CloseMountPoint. It leaves any other directory as it is.
func ReopenMountPoint(point string) {
	if bare, err := lockMountPoint(point); err == nil {
		bare.allowWriting()
		bare.unlock()
	}
}
