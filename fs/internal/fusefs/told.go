package fusefs

import (
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// told records which threads have received an inode's attributes.
//
// The kernel accepts the attributes in an answer unless the inode's version has changed since the
// request. It raises the version when a program writes to the inode or removes it. After other
// changes it only marks the attributes as expired: when a name changes in a directory, and when an
// inode is moved, gets an extended attribute, gets a hole or is written back from a mapping. If a
// thread processes an older answer after such a change, the old attributes become valid again for
// the answer's whole timeout. The mount cannot see when a thread processes an answer; it only knows
// that a thread which sends another request has done so.
//
// So a change raises the version itself, by a notification, if any other thread has received the
// inode's attributes since the last change. An answer that was being computed during a change gets
// the timeout 0.
type told struct {
	changes [2]atomic.Uint64       // counts changes of non-directories and of directories, before notifying
	last    [1 << 12]atomic.Uint64 // by inode number: a thread, 0 for none, or several
}

// several stands for more than one thread, or an unknown one.
const several = 1 << 32

func kind(dir bool) int {
	if dir {
		return 1
	}
	return 0
}

// note is called before the answer that gives a thread an inode's attributes.
func (t *told) note(ino lcfs.Ino, thread uint32) {
	last := &t.last[int(ino)%len(t.last)]
	for {
		old, now := last.Load(), uint64(thread)
		if thread == 0 || old != 0 && old != now {
			now = several
		}
		if old == now || last.CompareAndSwap(old, now) {
			return
		}
	}
}

// others reports whether other threads have received an inode's attributes since the last call.
func (t *told) others(ino lcfs.Ino, thread uint32) bool {
	old := t.last[int(ino)%len(t.last)].Swap(0)
	return old != 0 && old != uint64(thread)
}

// begin records the counts of changes before the request is handled.
func (r *request) begin() {
	for i := range r.changes {
		r.changes[i] = r.conn.told.changes[i].Load()
	}
}

// keep returns how long the kernel may cache the attributes in this request's answer.
func (r *request) keep(a *ops.Attr) time.Duration {
	if a.Trust == 0 || snapshotfs.Is(a.Ino) { // snapshots never change
		return a.Trust
	}
	t, i := &r.conn.told, kind(a.IsDir())
	t.note(a.Ino, args[fuse.InHeader](r).Pid)
	if t.changes[i].Load() != r.changes[i] {
		return 0
	}
	return a.Trust
}

// changed is called between a change and its answer, with the inodes whose attributes the kernel
// only marks as expired.
func (r *request) changed(dir bool, inos ...lcfs.Ino) {
	r.conn.told.changes[kind(dir)].Add(1)
	for _, ino := range inos {
		if ino != 0 && r.conn.told.others(ino, args[fuse.InHeader](r).Pid) {
			r.conn.invalidate(ino, -1)
		}
	}
}

// invalidate makes the kernel ask again for the attributes of an inode, and for its content from
// off on unless off is negative. Do not invalidate content during a write request to the file: its
// pages are locked, and the kernel would wait for that request.
func (c *conn) invalidate(ino lcfs.Ino, off int64) {
	if off < 0 {
		c.notify(invalidation(ino, off, 0), 0)
	} else {
		c.dropPages(ino, off, 0)
	}
}

// dropPages makes the kernel drop the pages that hold n bytes of a file from off on; n = 0 stands
// for all the rest. The kernel first writes dirty pages back, and waits for the answers.
func (c *conn) dropPages(ino lcfs.Ino, off, n int64) { c.notifyPages(invalidation(ino, off, n), 0) }

// invalidateNames makes the kernel ask again for the attributes and the names of a directory. No
// request keeps the pages of a directory locked.
func (c *conn) invalidateNames(dir lcfs.Ino) { c.notify(invalidation(dir, 0, 0), 0) }

// knows reports whether the kernel has an inode in memory. If so, it asks for the attributes again.
func (c *conn) knows(ino lcfs.Ino) bool {
	_, err := unix.Write(c.fd, invalidation(ino, -1, 0))
	return err != unix.ENOENT
}

func invalidation(ino lcfs.Ino, off, n int64) []byte {
	out := struct {
		fuse.OutHeader
		fuse.NotifyInvalInodeOut
	}{fuse.OutHeader{Status: -fuse.NOTIFY_INVAL_INODE},
		fuse.NotifyInvalInodeOut{Ino: uint64(ino), Off: off, Length: n}}
	out.OutHeader.Length = uint32(unsafe.Sizeof(out))
	return bytesOf(&out)
}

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
