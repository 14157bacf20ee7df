package fusefs

import (
	"fmt"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// hasDirSync reports whether options of mount(8) ask for durable names. The kernel accepts these
// options for FUSE, but leaves that work to the filesystem.
func hasDirSync(options []string) bool {
	bits, _ := toMountArgs(options)
	return bits&(unix.MS_DIRSYNC|unix.MS_SYNCHRONOUS) != 0
}

// runDurably runs the handler of the operation op. If the operation changes a name or an
// attribute, runDurably returns when the change is durable. An NFS server relies on both.
func (fs *filesystem) runDurably(r *request, op string, do func(*filesystem, *request) error) error {
	var entry *fuse.EntryOut
	answer := unsafe.Pointer(&r.out[unsafe.Sizeof(fuse.OutHeader{})])
	switch op {
	case "create", "mknod", "mkdir", "symlink", "link":
		entry = (*fuse.EntryOut)(answer)
	case "unlink", "rmdir", "rename":
	case "open":
		if argsOf[fuse.OpenIn](r).Flags&unix.O_TRUNC == 0 {
			return do(fs, r)
		}
	case "setattr", "fallocate", "setxattr", "removexattr":
		// a file without a name is gone after a crash, and its link makes the attributes durable
		if a, err := fs.vol.GetAttr(r.call, r.ino()); err == nil && a.Nlink == 0 {
			return do(fs, r)
		}
	default:
		return do(fs, r)
	}
	changed := fs.vol.OpenDir(r.ino()) // before the change, so that no other call takes its loss
	defer fs.vol.CloseDir(r.ino())
	if err := do(fs, r); err != nil {
		return err
	}
	err := fs.vol.FsyncDir(r.call, changed)
	if entry != nil { // the lease behind these times may have ended meanwhile
		entry.SetEntryTimeout(0)
		entry.SetAttrTimeout(0)
	} else if op == "setattr" {
		(*fuse.AttrOut)(answer).SetTimeout(0)
	}
	if err != nil {
		fs.closeAnswerHandle(r)
	}
	if kind := lcfs.KindOf(err); err == nil || kind == lcfs.NoSpace || kind == lcfs.Quota {
		return err
	}
	// EIO: an errno such as EINTR or EEXIST would say that the call has changed nothing
	return fmt.Errorf("the change is not durable: %v", err)
}
