package fusefs

import (
	"fmt"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/errno"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// errHandleGone ends a handler whose killed program has got its answer, and may have closed its
// files.
const errHandleGone = unix.EBADF

// adjustInterruption replaces EINTR if the request's change may take effect. Only the end of the
// mount interrupts such a request.
func (r *request) adjustInterruption(err error) error {
	if err == nil || !r.guard.HasChange() {
		return err
	}
	if n, _ := errno.Of(err); n == unix.EINTR {
		return fmt.Errorf("the change may still take effect: %v", err)
	}
	return err
}

// discardAnswer is called for a request that the kernel takes for failed; see conn.answerEarly. err
// is the result of its handler.
func (fs *filesystem) discardAnswer(r *request, err error) {
	fs.files.handles.doubtKernelCache(r.targetIno())
	if err == nil {
		fs.closeAnswerHandle(r)
	}
}

// closeAnswerHandle closes the handle in a request's answer, if there is one. The kernel releases
// only the handles that it has got.
func (fs *filesystem) closeAnswerHandle(r *request) {
	answer := unsafe.Pointer(&r.out[unsafe.Sizeof(fuse.OutHeader{})])
	switch op := operations[r.opcode].name; {
	case snapshotfs.IsNode(r.ino()): // only directories have handles there
		if op == "opendir" {
			fs.dirs.handles.removeDir((*fuse.OpenOut)(answer).Fh)
		}
	case op == "create", op == "tmpfile":
		out := (*fuse.CreateOut)(answer)
		_ = fs.closeHandle(r, out.Fh, lcfs.Ino(out.NodeId)) // a new handle has no locks to fail on
	case op == "open":
		_ = fs.closeHandle(r, (*fuse.OpenOut)(answer).Fh, r.ino())
	case op == "opendir":
		fs.closeDir((*fuse.OpenOut)(answer).Fh, r.ino())
	}
}

// creators knows the threads whose open(2) has created a file, and has yet to ask for the file's
// attributes. The kernel checks the permissions with them. EINTR from that second request would
// hide the new file, so the request counts as a part of the change. A slot has a thread in its
// upper half, and the lower half of an inode number.
type creators [256]atomic.Uint64

func (c *creators) slotOf(ino lcfs.Ino, thread uint32) (slot *atomic.Uint64, value uint64) {
	return &c[ino%lcfs.Ino(len(c))], uint64(thread)<<32 | uint64(uint32(ino))
}

func (c *creators) add(ino lcfs.Ino, thread uint32) {
	slot, value := c.slotOf(ino, thread)
	slot.Store(value)
}

// take removes a thread, and reports whether it was there.
func (c *creators) take(ino lcfs.Ino, thread uint32) bool {
	slot, value := c.slotOf(ino, thread)
	return slot.Load() == value && slot.CompareAndSwap(value, 0)
}
