package fusefs

import (
	"errors"
	"os"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// syncAll is the ioctl(2) that syncs the whole mount; it is _IO('l',1). Programs may use it on any
// open file or directory in the mount. It replaces sync(2), which most kernels do not pass on.
const syncAll = 'l'<<8 | 1

// ioctl handles syncAll for every user of the mount, including users who did not mount it and so
// cannot reach its process otherwise. The answer reveals only whether something was lost. It does
// not mark the loss as reported, so the affected programs still get their errors.
func (fs *filesystem) ioctl(r *request) error {
	if argsOf[fuse.IoctlIn](r).Cmd != syncAll {
		return unix.ENOSYS // the kernel turns this into the ENOTTY that programs expect
	}
	err := errors.Join(fs.syncer.writeBack(r.call, r.conn), fs.vol.Leave(r.call))
	if err != nil {
		return err
	}
	resultOf[fuse.IoctlOut](r)
	return nil
}

// syncfs handles sync(2) and syncfs(2). The kernel has written back all dirty mappings before.
func (fs *filesystem) syncfs(r *request) error { return fs.vol.SyncFS(r.call, fs.trust) }

// Sync makes all changes durable in the mount that contains path. Kind Unsupported: path is in no
// lcfs mount.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.IoctlSetInt(int(f.Fd()), syncAll, 0); errors.Is(err, unix.ENOTTY) {
		return lcfs.E("sync", lcfs.Unsupported, err)
	} else if err != nil {
		return lcfs.E("sync", lcfs.IO, err)
	}
	return nil
}
