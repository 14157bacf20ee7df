package fusefs

import (
	"testing"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// playKernel returns a connection whose other end is not the kernel, requests of a thread, and what
// the kernel was notified of last.
func playKernel(t *testing.T) (begin func(thread uint32) *request, notified func() (fuse.NotifyInvalInodeOut, bool)) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(pair[0]); unix.Close(pair[1]) })
	c := testConn(t, pair[1])
	begin = func(thread uint32) *request {
		r := c.getRequest()
		t.Cleanup(r.free)
		r.conn, r.in = c, r.short.Body()
		argsOf[fuse.InHeader](r).Pid = thread
		r.noteChangeCounts()
		return r
	}
	return begin, func() (fuse.NotifyInvalInodeOut, bool) {
		var out struct {
			fuse.OutHeader
			fuse.NotifyInvalInodeOut
		}
		n, _, _ := unix.Recvfrom(pair[0], unsafe.Slice((*byte)(unsafe.Pointer(&out)), unsafe.Sizeof(out)),
			unix.MSG_DONTWAIT)
		return out.NotifyInvalInodeOut, n > 0
	}
}

// TestTold has threads be told of a directory before, while and after another changes its names.
func TestTold(t *testing.T) {
	begin, notified := playKernel(t)
	const dir lcfs.Ino = 7
	attr := func(mode uint32) *ops.Attr {
		return &ops.Attr{Inode: meta.Inode{Ino: dir, Mode: mode}, Trust: time.Second}
	}
	wantNotified := func(what string, want bool) {
		t.Helper()
		if out, ok := notified(); ok != want || want && (out.Ino != uint64(dir) || out.Off >= 0) {
			t.Errorf("%s: the kernel is notified: %v, of inode %d from %d on", what, ok, out.Ino, out.Off)
		}
	}
	const one, other = 100, 200

	begin(one).attrTimeout(attr(meta.TypeDir))
	begin(one).noteChange(true, dir)
	wantNotified("nobody else knows of it", false)

	begin(other).attrTimeout(attr(meta.TypeDir))
	begin(one).attrTimeout(attr(meta.TypeDir))
	begin(one).noteChange(true, dir)
	wantNotified("another thread may not have taken in its answer", true)
	begin(one).noteChange(true, dir)
	wantNotified("nobody was told since", false)

	begin(0).attrTimeout(attr(meta.TypeDir))
	begin(0).noteChange(true, dir)
	wantNotified("threads of another namespace, which have no number", true)

	under := begin(other)
	begin(one).noteChange(true, dir)
	wantNotified("nobody has been told yet", false)
	if trust := under.attrTimeout(attr(meta.TypeDir)); trust != 0 {
		t.Errorf("attributes from before the change may be kept for %v", trust)
	}
	if trust := under.attrTimeout(attr(meta.TypeFile)); trust != time.Second {
		t.Errorf("attributes of files, of which no name has moved, may be kept for %v", trust)
	}
}

// TestListedOnce has a directory opened by several at a time: the kernel keeps names for one of
// them.
func TestListedOnce(t *testing.T) {
	h := newHandles("", nil)
	first, flags := h.addDir(new(call), ops.File{Ino: 7}, cachedListing{content: 1})
	if flags != fuse.FOPEN_CACHE_DIR {
		t.Errorf("the first handle has flags %#x", flags)
	}
	second, flags := h.addDir(new(call), ops.File{Ino: 7}, cachedListing{content: 1})
	if flags != fuse.FOPEN_KEEP_CACHE {
		t.Errorf("the second handle has flags %#x, want those that leave the first alone", flags)
	}
	h.removeDir(second)
	if _, flags = h.addDir(new(call), ops.File{Ino: 7}, cachedListing{content: 1}); flags != fuse.FOPEN_KEEP_CACHE {
		t.Errorf("the third handle has flags %#x", flags)
	}
	h.removeDir(first)
	_, flags = h.addDir(new(call), ops.File{Ino: 7}, cachedListing{content: 1})
	if flags != fuse.FOPEN_CACHE_DIR|fuse.FOPEN_KEEP_CACHE {
		t.Errorf("a handle after the first has flags %#x", flags)
	}
}
