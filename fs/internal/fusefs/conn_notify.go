package fusefs

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// invalidate makes the kernel ask again for the attributes of an inode, and for its content from
// off on unless off is negative. Do not invalidate content during a write request to the file: its
// pages are locked, and the kernel would wait for that request.
func (c *conn) invalidate(ino lcfs.Ino, off int64) {
	if off < 0 {
		c.notify(c.newInvalidation(ino, off, 0), 0)
	} else {
		c.dropPages(ino, off, 0)
	}
}

// dropPages makes the kernel drop the pages that hold n bytes of a file from off on; n = 0 stands
// for all the rest. The kernel first writes dirty pages back, and waits for the answers.
func (c *conn) dropPages(ino lcfs.Ino, off, n int64) {
	c.notifyPages(c.newInvalidation(ino, off, n), 0)
}

// invalidateNames makes the kernel ask again for the attributes and the names of a directory. No
// request keeps the pages of a directory locked.
func (c *conn) invalidateNames(dir lcfs.Ino) { c.notify(c.newInvalidation(dir, 0, 0), 0) }

// kernelHasInode reports whether the kernel has an inode in memory. If so, it asks for the
// attributes again.
func (c *conn) kernelHasInode(ino lcfs.Ino) bool {
	_, err := unix.Write(c.fd, c.newInvalidation(ino, -1, 0))
	return err != unix.ENOENT
}

func (c *conn) newInvalidation(ino lcfs.Ino, off, n int64) []byte {
	out := struct {
		fuse.OutHeader
		fuse.NotifyInvalInodeOut
	}{fuse.OutHeader{Status: -fuse.NOTIFY_INVAL_INODE},
		fuse.NotifyInvalInodeOut{Ino: c.nodeOf(ino), Off: off, Length: n}}
	out.OutHeader.Length = uint32(unsafe.Sizeof(out))
	return bytesOf(&out)
}

// raiseSize tells the kernel that a file has at least this size. The notification is one that
// stores bytes in the kernel's pages: the kernel raises the size first, and then fails to read the
// byte, which is at address 0. So it changes no page.
func (c *conn) raiseSize(ino lcfs.Ino, size int64) {
	out := struct {
		fuse.OutHeader
		fuse.NotifyStoreOut
	}{fuse.OutHeader{Status: -fuse.NOTIFY_STORE_CACHE},
		fuse.NotifyStoreOut{Nodeid: c.nodeOf(ino), Offset: uint64(size - 1), Size: 1}}
	out.OutHeader.Length = uint32(unsafe.Sizeof(out)) + out.Size
	c.notifyPages(bytesOf(&out), int(out.Size))
}

// dropEntry makes the kernel drop a name, and the unused names below it. It waits for the lock of
// dir.
func (c *conn) dropEntry(dir lcfs.Ino, name string) {
	head := struct {
		fuse.OutHeader
		fuse.NotifyInvalEntryOut
	}{fuse.OutHeader{Status: -fuse.NOTIFY_INVAL_ENTRY},
		fuse.NotifyInvalEntryOut{Parent: c.nodeOf(dir), NameLen: uint32(len(name))}}
	head.Length = uint32(int(unsafe.Sizeof(head)) + len(name) + 1)
	c.notifyPages(append(append(bytesOf(&head), name...), 0), 0)
}

// pruneNames has the kernel drop the unused names of an inode. It returns false before Linux 6.18.
func (c *conn) pruneNames(ino lcfs.Ino) bool {
	prune := struct {
		fuse.OutHeader
		fuse.NotifyPruneOut
		node uint64
	}{fuse.OutHeader{Status: -fuse.NOTIFY_PRUNE}, fuse.NotifyPruneOut{Count: 1}, c.nodeOf(ino)}
	prune.Length = uint32(unsafe.Sizeof(prune))
	_, err := unix.Write(c.fd, bytesOf(&prune))
	return err != unix.EINVAL
}

// isLinux618OrLater reports whether the kernel is Linux 6.18 or later. No inode has the number 0.
func (c *conn) isLinux618OrLater() bool { return c.pruneNames(0) }

func bytesOf[T any](message *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(message)), unsafe.Sizeof(*message))
}

// notify sends a notification whose last missing bytes lie at address 0. An error only means that
// the kernel has forgotten the inode.
func (c *conn) notify(message []byte, missing int) {
	parts := [2]unix.Iovec{{Base: &message[0], Len: uint64(len(message))}, {Len: uint64(missing)}}
	_, _, _ = unix.Syscall(unix.SYS_WRITEV, uintptr(c.fd), uintptr(unsafe.Pointer(&parts)), uintptr(len(parts)))
}

// notifyPages is like notify, for a notification that waits for locked pages of a file; see
// handover.Holder.Notify.
func (c *conn) notifyPages(message []byte, missing int) {
	if c.holder != nil {
		c.holder.Notify(message, missing)
	} else {
		c.notify(message, missing)
	}
}
