package ops_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// TestLastWrite writes into two chunks, of which the first is committed last: the time of change
// stays that of the last write.
func TestLastWrite(t *testing.T) { harness.RunInVirtualTime(t, testLastWrite) }

func testLastWrite(t *testing.T) {
	w := newWorld(t).withData(t)
	var first atomic.Uint64
	var once sync.Once
	committed := make(chan struct{})
	w.cluster.Fail = func(op chunktest.Op, id lcfs.ChunkID) error {
		if op == chunktest.OpAppend {
			first.CompareAndSwap(0, uint64(id))
		}
		switch other := uint64(id) != first.Load(); {
		case op == chunktest.OpSync && !other:
			<-committed
		case op == chunktest.OpCommit && other:
			once.Do(func() { close(committed) })
		}
		return nil
	}
	m := w.mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	f := m.openFile(t, ino)
	defer m.Release(ino)
	const piece = 4 << 20
	must(t, m.Write(bg, f, lcfs.WindowSize-piece, make([]byte, piece)))
	must(t, m.Write(bg, f, lcfs.WindowSize, []byte("x")))
	before := m.attr(t, ino)
	must(t, m.data.WriteOut(bg, ino))
	if after := m.attr(t, ino); after.Mtime != before.Mtime || after.Ctime != before.Ctime {
		t.Errorf("commits have changed mtime by %d ns and ctime by %d", after.Mtime-before.Mtime,
			after.Ctime-before.Ctime)
	}
}

// TestSeenLater has one mount create a file while another mount has unflushed writes to an older
// file. The writes become visible later and get a later time, so tools that compare times do not
// miss them. A write that no other mount could see keeps the time that its program was told.
func TestSeenLater(t *testing.T) { harness.RunInVirtualTime(t, testSeenLater) }

func testSeenLater(t *testing.T) {
	w := newWorld(t).withData(t)
	a, b := w.mount(t, false), w.mount(t, false)
	ino := a.create(t, root, "f", meta.TypeFile|0o644)
	f := a.openFile(t, ino)
	defer a.Release(ino)
	late := func(what string, last func() error) {
		t.Helper()
		must(t, a.Write(bg, f, 0, []byte("x")))
		made := b.attr(t, b.create(t, root, what, meta.TypeFile|0o644))
		must(t, last())
		if got := b.attr(t, ino); got.Mtime <= made.Mtime || got.Ctime <= made.Ctime {
			t.Errorf("%s: changed %d ns before what was made earlier, inode %d ns", what, made.Mtime-got.Mtime,
				made.Ctime-got.Ctime)
		}
	}
	late("close", func() error { return a.FlushFile(bg, f) })
	late("fsync", func() error { return a.FsyncFile(bg, f) })

	must(t, a.Write(bg, f, 0, []byte("x")))
	told := a.attr(t, ino)
	must(t, a.FlushFile(bg, f))
	if got := a.attr(t, ino); got.Mtime != told.Mtime {
		t.Errorf("mtime is %d ns later after close than its program was told before", got.Mtime-told.Mtime)
	}

	past := int64(1e18)
	must(t, a.Write(bg, f, 0, []byte("yy")))
	_, err := a.SetAttr(bg, ino, ops.Change{Mtime: &past})
	must(t, err)
	if got := b.attr(t, ino); got.Mtime != past || got.Size != 2 {
		t.Errorf("mtime %d and %d bytes, want %d and 2", got.Mtime, got.Size, past)
	}

	a.grantVolumeLease()
	must(t, a.Write(bg, f, 0, []byte("z")))
	told = a.attr(t, ino)
	a.recallVolumeLease(t)
	must(t, a.FsyncFile(bg, f))
	if got := b.attr(t, ino); got.Mtime != told.Mtime || got.Ctime != told.Ctime {
		t.Errorf("mtime is %d ns later than its program was told, ctime %d", got.Mtime-told.Mtime, got.Ctime-told.Ctime)
	}
}
