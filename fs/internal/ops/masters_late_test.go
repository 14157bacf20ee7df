package ops_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestReplacedWhileOpening opens a file that a program has looked up, after another file
// has taken its name: it still has what was written. Once it is gone for good the
// program hears that it was late.
func TestReplacedWhileOpening(t *testing.T) { harness.RunInVirtualTime(t, testReplacedWhileOpening) }

func testReplacedWhileOpening(t *testing.T) {
	for _, alone := range []bool{true, false} {
		w := newWorld(t).withData(t)
		m := w.mount(t, false)
		if alone {
			m.grantVolumeLease()
		}
		old, next := m.create(t, root, "file", meta.TypeFile|0o644), m.create(t, root, "next", meta.TypeFile|0o644)
		for _, ino := range []lcfs.Ino{old, next} {
			f := m.openFile(t, ino)
			must(t, m.Write(bg, f, 0, []byte("text")))
			m.Release(ino)
		}
		must(t, m.Rename(bg, root, "next", root, "file", 0))
		if got := m.read(t, m.openFile(t, old)); string(got) != "text" {
			t.Errorf("the old file has %q", got)
		}
		m.Release(old)
		must(t, m.Unlink(bg, root, "file"))
		_, err := m.Open(bg, next, false)
		wantKind(t, "opened after the last name", err, lcfs.Stale)
	}
}

// TestLateAnswer has an answer of the masters come so late that the inode has been changed
// meanwhile, and forgotten to make room for others: what was true when the answer was given
// is not believed any more.
func TestLateAnswer(t *testing.T) { harness.RunInVirtualTime(t, testLateAnswer) }

func testLateAnswer(t *testing.T) {
	w := newWorld(t)
	maker := w.mount(t, false)
	changed, removed := maker.create(t, root, "changed", meta.TypeFile|0o644),
		maker.create(t, root, "removed", meta.TypeFile|0o644)
	m := w.mount(t, false, func(c *metadata.Config) { c.MaxNodes = 8 })
	m.grantVolumeLease()
	asked, answer := make(chan struct{}), make(chan struct{})
	var first atomic.Bool
	w.Answer = func(g *wire.Get, _ *wire.Rows) {
		if slices.Contains(g.Inodes, uint64(changed)) && first.CompareAndSwap(false, true) {
			close(asked)
			<-answer
		}
	}
	late := make(chan error)
	go func() {
		_, err := m.Attrs(bg, []lcfs.Ino{changed, removed})
		late <- err
	}()
	<-asked
	mode := uint32(0o600)
	_, err := m.SetAttr(bg, changed, ops.Change{Mode: &mode})
	must(t, err)
	must(t, m.Unlink(bg, root, "removed"))
	for i := range 200 {
		m.create(t, root, fmt.Sprint("other", i), meta.TypeFile)
		must(t, m.SyncNames(bg, root))
	}
	close(answer)
	must(t, <-late)
	a, err := m.GetAttr(bg, changed)
	must(t, err)
	if a.Mode != meta.TypeFile|mode {
		t.Errorf("mode %o after it was set to %o", a.Mode, meta.TypeFile|mode)
	}
	if a, err := m.GetAttr(bg, removed); err == nil && a.Nlink > 0 {
		t.Errorf("a removed file has %d names", a.Nlink)
	}
}

// TestOpenRemoved opens an inode by a number that the kernel has looked up before its only name
// went: the masters have freed it, though this mount remembers it.
func TestOpenRemoved(t *testing.T) { harness.RunInVirtualTime(t, testOpenRemoved) }

func testOpenRemoved(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.conn.SetTrust(time.Hour)
	m.names.Grant([]lcfs.Ino{root}, true, metadata.Terms{})
	ino := m.create(t, root, "removed", meta.TypeFile|0o644)
	must(t, m.SyncNames(bg, ino))
	f, err := m.Open(bg, ino, false)
	must(t, err)
	must(t, m.Unlink(bg, root, "removed"))
	m.Release(f.Ino)
	must(t, m.SyncNames(bg, ino))
	_, err = m.Open(bg, ino, false)
	wantKind(t, "open", err, lcfs.Stale)
}

// TestOpenNew opens a file by a number that the kernel was told under a lease, after that has been
// recalled, and before the masters have the file.
func TestOpenNew(t *testing.T) { harness.RunInVirtualTime(t, testOpenNew) }

func testOpenNew(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, root, "new", meta.TypeFile|0o644)
	chunks, answer := w.Refuse, make(chan struct{})
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		<-answer
		return chunks(c)
	}
	m.names.Recall([]lcfs.Ino{lcfs.WholeVolume}, func(_, _ []lcfs.Ino) {})
	// in which a question that does not wait would be answered
	time.AfterFunc(50*time.Millisecond, func() { close(answer) })
	_, err := m.Open(bg, ino, false)
	must(t, err)
	m.Release(ino)
}

// TestReadReplaced reads a file whose bytes another mount replaces, so that their chunk goes,
// between the look at its extents and that at the chunk.
func TestReadReplaced(t *testing.T) { harness.RunInVirtualTime(t, testReadReplaced) }

func testReadReplaced(t *testing.T) {
	w := newWorld(t).withData(t)
	m, first, second := w.mount(t, false), w.mount(t, false), w.mount(t, false) // each fills a chunk of its own
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	write := func(by *mount, text string) {
		f := by.openFile(t, ino)
		must(t, by.Write(bg, f, 0, []byte(text)))
		must(t, by.FlushFile(bg, f))
		by.Release(ino)
	}
	write(first, "old")
	f := m.openFile(t, ino)
	chunks, gone := w.Answer, uint64(0)
	w.Answer = func(g *wire.Get, rows *wire.Rows) {
		if len(g.Chunks) > 0 && gone == 0 {
			gone = g.Chunks[0]
			write(second, "new")
		}
		if chunks(g, rows); slices.Contains(g.Chunks, gone) {
			rows.Chunks = nil
		}
	}
	if got := m.read(t, f); string(got) != "new" || gone == 0 {
		t.Errorf("it reads %q, want what was written last", got)
	}
	m.Release(ino)
}

// TestLateAfterRefusal has an answer come so late that the inode has been changed, and then
// forgotten because another change of it was refused.
func TestLateAfterRefusal(t *testing.T) { harness.RunInVirtualTime(t, testLateAfterRefusal) }

func testLateAfterRefusal(t *testing.T) {
	w := newWorld(t)
	ino := w.mount(t, false).create(t, root, "changed", meta.TypeFile|0o644)
	m := w.mount(t, false)
	m.grantVolumeLease()
	asked, answer := make(chan struct{}), make(chan struct{})
	var first atomic.Bool
	w.Answer = func(g *wire.Get, _ *wire.Rows) {
		if slices.Contains(g.Inodes, uint64(ino)) && first.CompareAndSwap(false, true) {
			close(asked)
			<-answer
		}
	}
	late := make(chan error)
	go func() {
		_, err := m.Attrs(bg, []lcfs.Ino{ino})
		late <- err
	}()
	<-asked
	mode := uint32(0o600)
	_, err := m.SetAttr(bg, ino, ops.Change{Mode: &mode})
	must(t, err)
	must(t, m.SyncNames(bg, ino))
	w.Refuse = func(*meta.Commit) lcfs.Kind { return lcfs.Limit }
	wantKind(t, "a change that is refused", m.names.ChangeAndWait(bg, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			tx.Edit(n).Mtime++
		}
		return err
	}), lcfs.Limit)
	w.Refuse = nil
	close(answer)
	must(t, <-late)
	if a, err := m.GetAttr(bg, ino); err != nil || a.Mode != meta.TypeFile|mode {
		t.Errorf("mode %o after it was set to %o, %v", a.Mode, mode, err)
	}
}

// TestNamedBeforeClose gives a name to a file that was made without one, and closes it at once: the
// masters must hear of the name before they hear that nobody has the file open.
func TestNamedBeforeClose(t *testing.T) { harness.RunInVirtualTime(t, testNamedBeforeClose) }

func testNamedBeforeClose(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	a, f, err := m.Tmpfile(bg, root, meta.TypeFile|0o644, ops.Caller{}, false)
	must(t, err)
	must(t, m.SyncNames(bg, a.Ino))
	_, err = m.Link(bg, a.Ino, root, "named")
	must(t, err)
	m.Release(f.Ino)
	must(t, m.SyncNames(bg, a.Ino))
}

// TestInterruptedOpen has a program give up while the masters are being told that it
// has a file open. They hear of the end only after that: the other way round they
// would keep the file for ever.
func TestInterruptedOpen(t *testing.T) { harness.RunInVirtualTime(t, testInterruptedOpen) }

func testInterruptedOpen(t *testing.T) {
	w := newWorld(t)
	maker, m := w.mount(t, false), w.mount(t, false)
	ino := maker.create(t, root, "f", meta.TypeFile|0o644)
	ctx, interrupt := context.WithCancel(bg)
	answer := make(chan struct{})
	w.Answer = func(g *wire.Get, _ *wire.Rows) {
		if g.Open {
			interrupt()
			<-answer
		}
	}
	_, err := m.Open(ctx, ino, false)
	wantKind(t, "open", err, lcfs.Interrupted)
	must(t, maker.Unlink(bg, root, "f"))
	time.Sleep(50 * time.Millisecond) // in which an end that does not wait would come
	m.conn.AwaitReleases()
	if n := w.Count(); n != 2 {
		t.Errorf("%d inodes while the open is under way, want the root and the file", n)
	}
	close(answer)
	harness.Await(t, "the masters to free the file", func() bool { return w.Count() == 1 })
}

// TestRemovedWhileAway has another mount remove a file after the session of a mount that has it
// open has ended. The file counts as gone, because it may lack data that the other mount had
// written. A file that had no name before, or is removed later, stays as long as it is open.
func TestRemovedWhileAway(t *testing.T) { harness.RunInVirtualTime(t, testRemovedWhileAway) }

func testRemovedWhileAway(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	files := map[string]ops.File{}
	for _, name := range []string{"before", "meanwhile", "later"} {
		files[name] = m.openFile(t, m.create(t, root, name, meta.TypeFile|0o644))
		must(t, m.Write(bg, files[name], 0, []byte("text")))
		must(t, m.FsyncFile(bg, files[name]))
	}
	must(t, m.Unlink(bg, root, "before"))
	m.conn.Fence()
	must(t, other.Unlink(bg, root, "meanwhile"))
	m.data.LoseDirty(lcfs.Fenced)
	m.names.Reset(lcfs.Fenced, m.conn.Renew)
	_, err := m.GetAttr(bg, files["later"].Ino)
	must(t, err)
	must(t, other.Unlink(bg, root, "later"))
	for _, name := range []string{"before", "later"} {
		if got := m.read(t, files[name]); string(got) != "text" {
			t.Errorf("%s: read %q", name, got)
		}
	}
	_, err = m.Read(bg, files["meanwhile"], 0, make([]byte, 4))
	wantKind(t, "read what was removed meanwhile", err, lcfs.Stale)
	must(t, m.Write(bg, files["meanwhile"], 0, []byte("more")))
	wantKind(t, "fsync after it", m.FsyncFile(bg, files["meanwhile"]), lcfs.Stale)
}
