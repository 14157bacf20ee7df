package fusefs

import (
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// attrReceivers records which threads have received an inode's attributes.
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
type attrReceivers struct {
	changes [2]atomic.Uint64       // counts changes of non-directories and of directories, before notifying
	last    [1 << 12]atomic.Uint64 // by inode number: a thread, 0 for none, or several
}

// several stands for more than one thread, or an unknown one.
const several = 1 << 32

func changeCounterIndex(dir bool) int {
	if dir {
		return 1
	}
	return 0
}

// noteReceiver is called before the answer that gives a thread an inode's attributes.
func (t *attrReceivers) noteReceiver(ino lcfs.Ino, thread uint32) {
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

// takeOtherReceivers reports whether other threads have received an inode's attributes since the
// last call.
func (t *attrReceivers) takeOtherReceivers(ino lcfs.Ino, thread uint32) bool {
	old := t.last[int(ino)%len(t.last)].Swap(0)
	return old != 0 && old != uint64(thread)
}

// noteChangeCounts records the counts of changes before the request is handled.
func (r *request) noteChangeCounts() {
	for i := range r.changes {
		r.changes[i] = r.conn.receivers.changes[i].Load()
	}
}

// entryTimeout returns how long the kernel may cache the name, or its absence, in this request's
// answer.
func (r *request) entryTimeout(a *ops.Attr) time.Duration {
	if r.conn.uncached.Load() {
		return 0
	}
	return a.Trust
}

// attrTimeout returns how long the kernel may cache the attributes in this request's answer.
func (r *request) attrTimeout(a *ops.Attr) time.Duration {
	if a.Trust == 0 || snapshotfs.IsNode(a.Ino) { // snapshots never change
		return a.Trust
	}
	t, i := &r.conn.receivers, changeCounterIndex(a.IsDir())
	t.noteReceiver(a.Ino, argsOf[fuse.InHeader](r).Pid)
	if t.changes[i].Load() != r.changes[i] || r.conn.uncached.Load() {
		return 0
	}
	return a.Trust
}

// entryAttrTimeout is attrTimeout for an answer that gives the kernel a name.
//
// The kernel drops an inode's access control lists when it asks for the attributes, or checks a
// name that it knows. It keeps them when it gets the attributes with a new name (fuse_iget), and
// would use outdated lists until these attributes expire. So they expire at once.
func (r *request) entryAttrTimeout(a *ops.Attr) time.Duration {
	if ops.MayHaveChangedACL(a) && !snapshotfs.IsNode(a.Ino) {
		return 0
	}
	return r.attrTimeout(a)
}

// noteChange is called between a change and its answer, with the inodes whose attributes the kernel
// only marks as expired.
func (r *request) noteChange(dir bool, inos ...lcfs.Ino) {
	r.conn.receivers.changes[changeCounterIndex(dir)].Add(1)
	for _, ino := range inos {
		if ino != 0 && r.conn.receivers.takeOtherReceivers(ino, argsOf[fuse.InHeader](r).Pid) {
			r.conn.invalidate(ino, -1)
		}
	}
}
