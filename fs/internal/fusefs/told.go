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

// told remembers who has been told of an inode's attributes.
//
// The kernel takes attributes from an answer unless the inode has changed since it asked, for which
// it compares versions. But it raises those of the inode that a program writes to or removes. Of a
// directory in which a name changes, and of what is moved or gets an extended attribute, it only
// notes that the attributes are old, as it does of a file that gets a hole or is written back from
// a mapping; an answer from before the change that some program takes in after it makes them good
// again for as long as it says. Nobody knows when a program takes in an answer, but one that asks
// for something else has done so.
//
// So a change raises the version itself, by a notification, if anybody else than the thread
// that asks for it was told of the inode since the last one. An answer that was being made
// meanwhile may not be kept.
type told struct {
	changes [2]atomic.Uint64       // of others and of directories, before anybody is notified
	last    [1 << 12]atomic.Uint64 // by inode number: the thread, 0 for none, or several
}

// several stands for more than one thread, or an unknown one.
const several = 1 << 32

func kind(dir bool) int {
	if dir {
		return 1
	}
	return 0
}

// note is called before the answer that tells a thread of an inode.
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

// others reports whether other threads were told of an inode since the last call.
func (t *told) others(ino lcfs.Ino, thread uint32) bool {
	old := t.last[int(ino)%len(t.last)].Swap(0)
	return old != 0 && old != uint64(thread)
}

// begin is called before a request is looked at.
func (r *request) begin() {
	for i := range r.changes {
		r.changes[i] = r.conn.told.changes[i].Load()
	}
}

// keep says how long the kernel may keep attributes that this request answers with.
func (r *request) keep(a *ops.Attr) time.Duration {
	if a.Trust == 0 || snapshotfs.Is(a.Ino) { // what was never changes
		return a.Trust
	}
	t, i := &r.conn.told, kind(a.IsDir())
	t.note(a.Ino, args[fuse.InHeader](r).Pid)
	if t.changes[i].Load() != r.changes[i] {
		return 0
	}
	return a.Trust
}

// changed is called between a change and its answer, with the inodes of which the kernel only notes
// that their attributes are old.
func (r *request) changed(dir bool, inos ...lcfs.Ino) {
	r.conn.told.changes[kind(dir)].Add(1)
	for _, ino := range inos {
		if ino != 0 && r.conn.told.others(ino, args[fuse.InHeader](r).Pid) {
			r.conn.invalidate(ino, -1)
		}
	}
}

// invalidate has the kernel ask again for the attributes of an inode, and for its content from off
// on unless that is negative. While a request writes to a file its pages are locked, and the
// kernel would wait for it.
func (c *conn) invalidate(ino lcfs.Ino, off int64) {
	out := struct {
		fuse.OutHeader
		fuse.NotifyInvalInodeOut
	}{fuse.OutHeader{Status: -fuse.NOTIFY_INVAL_INODE}, fuse.NotifyInvalInodeOut{Ino: uint64(ino), Off: off}}
	out.OutHeader.Length = uint32(unsafe.Sizeof(out))
	// the kernel may have forgotten all of it
	_, _ = unix.Write(c.fd, unsafe.Slice((*byte)(unsafe.Pointer(&out)), unsafe.Sizeof(out)))
}
