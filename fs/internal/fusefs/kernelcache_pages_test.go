package fusefs

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestRefresh: the kernel drops its pages of a file before it hears of what another mount has made
// of it, and keeps them if this mount alone changes the file.
func TestRefresh(t *testing.T) {
	h := newHandles("", nil)
	begin, notified := playKernel(t)
	file := func(read uint64, size, mtime int64) *ops.Attr {
		return &ops.Attr{Inode: meta.Inode{Ino: 7, Mode: meta.TypeFile, Size: size, Mtime: mtime}, Read: read}
	}
	h.refreshPages(begin(1), file(1, 1, 1))
	if _, ok := notified(); ok {
		t.Error("the kernel has no pages of a file that was never open")
	}
	h.addFile(new(call), ops.File{Ino: 7, Content: 1, Read: 1, Size: 1}, unix.O_RDWR, false, new(fuse.OpenOut))
	for _, c := range []struct {
		what string
		is   *ops.Attr
		want bool
	}{
		{"nothing has changed", file(1, 1, 1), false},
		{"this mount has written", file(1, 9, 2), false},
		{"another one has written as many bytes and set the time back", file(2, 9, 2), true},
		{"the pages are gone", file(2, 9, 2), false},
		{"another one has appended", file(3, 10, 3), true},
		{"the pages are gone", file(3, 10, 3), false},
		{"another one has made the file shorter: the answer has to count", file(4, 5, 4), false},
		{"and longer again", file(5, 7, 5), true},
	} {
		h.refreshPages(begin(1), c.is)
		if out, got := notified(); got != c.want || got && (out.Ino != 7 || out.Off != 0) {
			t.Errorf("%s: the kernel has to drop its pages: %v, %+v", c.what, got, out)
		}
	}
}

// TestForgetClosed: what the kernel keeps of many closed files is forgotten, but not of open ones.
func TestForgetClosed(t *testing.T) {
	h := newHandles("", nil)
	var out fuse.OpenOut
	h.addFile(new(call), ops.File{Ino: 1, Content: 1}, unix.O_RDWR, false, &out)
	for ino := range lcfs.Ino(maxCaches + 10) {
		h.addFile(new(call), ops.File{Ino: 2 + ino, Content: 1}, unix.O_RDWR, false, &out)
		h.removeFile(out.Fh)
	}
	if n := len(h.caches); n > maxCaches+1 || h.caches[1] == nil {
		t.Errorf("%d are left, the open one among them: %v", n, h.caches[1] != nil)
	}
}

// TestBypass: an append makes the kernel drop pages only if it may have some there.
func TestBypass(t *testing.T) {
	f := &files{handles: newHandles("", nil)}
	begin, notified := playKernel(t)
	f.handles.addFile(new(call), ops.File{Ino: 7, Content: 1}, unix.O_RDWR, false, new(fuse.OpenOut))
	appendAt := func(what string, off, want int64) {
		_ = f.writeBypassingCache(begin(1), 7, off, func() error { return nil })
		if out, _ := notified(); out.Ino != 7 || out.Off != want {
			t.Errorf("%s: the kernel is told %+v, want offset %d", what, out, want)
		}
	}
	appendAt("a new file", 0, -1)
	f.handles.noteCachedEnd(7, 10)
	appendAt("after a read", 10, 10)
	appendAt("once more", 20, -1)
	appendAt("after a truncation", 5, 5)
}

// TestInheritedSize: the next process treats an open file as changed by another mount. The kernel
// ignores the answer that follows a notification, so a shorter file must cause none.
func TestInheritedSize(t *testing.T) {
	memory := handovertest.New(t)
	h := newHandles("", memory.Memory)
	h.addFile(new(call), ops.File{Ino: 7, Content: 1, Read: 1, Size: 100}, unix.O_RDWR, false, new(fuse.OpenOut))
	for size, want := range map[int64]int{50: 0, 100: 1, 150: 2} { // to drop the pages; to raise the size
		next := newHandles("", memory.Heir(t).Memory)
		next.inheritPages(map[lcfs.Ino]bool{7: true})
		begin, notified := playKernel(t)
		r, counter := begin(1), &notifications{}
		r.conn.holder = counter
		next.refreshPages(r, &ops.Attr{Inode: meta.Inode{Ino: 7, Mode: meta.TypeFile, Size: size}, Read: 1})
		if _, direct := notified(); counter.n != want || direct {
			t.Errorf("size %d: %d notifications, want %d; one bypasses the holder: %v", size, counter.n, want, direct)
		}
	}
}

// TestInheritedMode: only one answer leaves the inherited pages alone, and only if an access
// control list has set the file's mode.
func TestInheritedMode(t *testing.T) {
	memory := handovertest.New(t)
	h := newHandles("", memory.Memory)
	const plain, withList = 7, 8
	for _, ino := range []lcfs.Ino{plain, withList} {
		h.addFile(new(call), ops.File{Ino: ino, Content: 1, Read: 1, Size: 100}, unix.O_RDWR, false, new(fuse.OpenOut))
	}
	h.noteSetACL(withList)
	next := newHandles("", memory.Heir(t).Memory)
	next.inheritPages(map[lcfs.Ino]bool{plain: true, withList: true})
	for i, c := range []struct {
		ino  lcfs.Ino
		size int64
		want bool
	}{{plain, 100, false}, {withList, 150, false}, {withList, 100, true}, {withList, 100, false}} {
		a := &ops.Attr{Inode: meta.Inode{Ino: c.ino, Mode: meta.TypeFile, Size: c.size}, Read: 1}
		if got := next.takeModeTurn(a); got != c.want {
			t.Errorf("answer %d, of %+v, leaves the pages alone: %v", i, c, got)
		}
	}
}

type notifications struct {
	handover.Holder
	n int
}

func (c *notifications) Notify([]byte, int) { c.n++ }
