package ops_test

import (
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// TestOthersTakeNothing loses what one program has written. Another one works on with the file, and
// neither fails nor takes the report from anybody.
func TestOthersTakeNothing(t *testing.T) { harness.RunInVirtualTime(t, testOthersTakeNothing) }

func testOthersTakeNothing(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	writer, other := m.openFile(t, ino), m.openFile(t, ino)
	must(t, m.Write(bg, writer, 0, []byte("kept")))
	must(t, m.FsyncFile(bg, writer))
	must(t, m.Write(bg, writer, 4, []byte(", lost")))
	m.data.LoseDirty(lcfs.NoSpace)

	must(t, m.Write(bg, other, 100, []byte("later")))
	_, err := m.Seek(bg, ino, 0, true)
	must(t, err)
	must(t, m.Allocate(bg, ino, ops.AllocateZeroRange, lcfs.Range{Off: 50, Len: 10}))
	must(t, m.Write(bg, other, 20, []byte("later")))
	_, err = m.SetAttr(bg, ino, ops.Change{Size: new(int64(4))})
	must(t, err)
	m.recallVolumeLease(t)
	must(t, m.data.WriteOutIf(bg, matchAll))
	must(t, m.Persist(bg))
	wantKind(t, "lcfs sync", m.SyncAll(bg), lcfs.NoSpace)
	must(t, m.SyncAll(bg))

	wantKind(t, "write of the writer", m.Write(bg, writer, 0, []byte("more")), lcfs.NoSpace)
	must(t, m.Write(bg, writer, 0, []byte("more")))
	for _, f := range []ops.File{other, writer} {
		wantKind(t, "close of one descriptor", m.FlushFile(bg, f), lcfs.NoSpace)
		wantKind(t, "fsync", m.FsyncFile(bg, f), lcfs.NoSpace)
		must(t, m.FsyncFile(bg, f))
		must(t, m.FlushFile(bg, f))
	}
	must(t, m.Write(bg, writer, 4, []byte(" again")))
	must(t, m.FsyncFile(bg, writer))
	if got := string(m.read(t, other)); got != "more again" {
		t.Errorf("read %q", got)
	}
}

// TestLostBeforeRename loses a file's content after its program has closed it. It does not take
// another one's place before somebody has heard.
func TestLostBeforeRename(t *testing.T) { harness.RunInVirtualTime(t, testLostBeforeRename) }

func testLostBeforeRename(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	m.create(t, root, "old", meta.TypeFile|0o644)
	ino := m.create(t, root, "new", meta.TypeFile|0o644)
	f := m.openFile(t, ino)
	must(t, m.Write(bg, f, 0, []byte("lost")))
	must(t, m.FlushFile(bg, f))
	m.Release(ino)
	m.data.LoseDirty(lcfs.NoSpace)
	wantKind(t, "rename", m.Rename(bg, root, "new", root, "old", 0), lcfs.NoSpace)
	must(t, m.Rename(bg, root, "new", root, "old", 0))
	wantKind(t, "fsync of who opens it next", m.Fsync(bg, ino), lcfs.NoSpace)
	must(t, m.Fsync(bg, ino))
}

// TestDirectoriesHear refuses a change: all who have one of the directories open hear of it, and
// nobody else.
func TestDirectoriesHear(t *testing.T) { harness.RunInVirtualTime(t, testDirectoriesHear) }

func testDirectoriesHear(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	refuse := atomic.Int32{}
	w.Refuse = func(*meta.Commit) lcfs.Kind { return lcfs.Kind(refuse.Load()) }
	changed, calm := m.create(t, root, "changed", meta.TypeDir), m.create(t, root, "calm", meta.TypeDir)
	must(t, m.SyncAll(bg))
	open := []ops.File{m.OpenDir(changed), m.OpenDir(changed)}
	refuse.Store(int32(lcfs.Invalid))
	m.create(t, changed, "file", meta.TypeFile)
	wantKind(t, "lcfs sync", m.SyncAll(bg), lcfs.Invalid)
	refuse.Store(0)
	must(t, m.SyncNames(bg, calm))
	for _, d := range open {
		wantKind(t, "fsync", m.FsyncDir(bg, d), lcfs.Invalid)
		must(t, m.FsyncDir(bg, d))
		m.CloseDir(changed)
	}
	must(t, m.SyncNames(bg, changed))
}
