package ops_test

import (
	"bytes"
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/fakemaster"
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

const cell = 4096

// commitCell commits one cell of a file at off, as if its bytes were in chunk id.
func (m *mount) commitCell(t testing.TB, ino lcfs.Ino, off int64, id lcfs.ChunkID) {
	t.Helper()
	e := meta.Extent{Off: off, Len: cell, Sealed: cell, Chunk: id, Block: lcfs.ChunkHeaderSize}
	must(t, m.store.Commit(bg, []filedata.FileUpdate{{Ino: ino, Extents: []meta.Extent{e}, Size: off + cell,
		Mtime: 1}}, nil))
}

// liar answers for a directory d with a file f and a symbolic link, which have a past.
type liar struct {
	*world
	d, f, link lcfs.Ino
	heard      map[string]*wire.Rows // answers of this test, by question
	past       map[string]*wire.Rows // answers from before the last changes
}

func newLiar(t *testing.T) *liar {
	w := newWorld(t)
	m := w.mount(t, false)
	l := &liar{world: w, d: m.create(t, root, "d", meta.TypeDir|0o755), past: map[string]*wire.Rows{}}
	l.f = m.create(t, l.d, "f", meta.TypeFile|0o644)
	m.create(t, l.d, "g", meta.TypeFile|0o644)
	a, err := m.Symlink(bg, root, "l", "target", ops.Caller{})
	must(t, err)
	l.link = a.Ino
	change := func(value string, chunk lcfs.ChunkID) {
		must(t, m.SetXattr(bg, l.f, "user.a", []byte(value), 0))
		for i := range int64(3) {
			m.commitCell(t, l.f, i*lcfs.WindowSize, chunk+lcfs.ChunkID(i))
		}
	}
	change("old", 1)
	w.Answer = func(g *wire.Get, r *wire.Rows) { l.past[g.String()] = r }
	must(t, l.readEverything(w.mount(t, false)))
	w.Answer = nil
	change("new", 11)
	must(t, m.Unlink(bg, l.d, "g"))
	must(t, m.Rename(bg, root, "l", l.d, "g", 0))
	must(t, l.readEverything(w.mount(t, false)))
	return l
}

// readEverything asks for all that is there.
func (l *liar) readEverything(m *mount) error {
	for _, name := range []string{"f", "g"} {
		if _, err := m.Lookup(bg, l.d, name); err != nil {
			return err
		}
	}
	if _, err := m.GetXattr(bg, l.f, "user.a"); err != nil {
		return err
	}
	if _, err := m.Readlink(bg, l.link); err != nil {
		return err
	}
	if _, _, err := m.store.Extents(bg, l.f, lcfs.Range{Len: 3 * lcfs.WindowSize}); err != nil {
		return err
	}
	_, _, err := m.List(bg, root)
	return err
}

// alterRecord changes the record of f in an answer.
func (l *liar) alterRecord(change func(*meta.Inode)) func(*wire.Get, *wire.Rows) {
	return func(_ *wire.Get, r *wire.Rows) {
		for i, b := range r.Inodes {
			if n, _ := meta.ParseInode(b); n.Ino == l.f {
				change(&n)
				r.Inodes[i] = n.Append(nil)
			}
		}
	}
}

// otherName answers each question for a name as it did the first.
func (l *liar) otherName(g *wire.Get, r *wire.Rows) {
	if len(g.Names) == 0 {
		return
	}
	if first := l.heard["name"]; first != nil {
		r.Dentries, r.Inodes = first.Dentries, first.Inodes
	}
	l.heard["name"] = r
}

// isListing tells a listing from a look-up, which brings names too.
func isListing(g *wire.Get) bool { return g.List != nil && len(g.Names) == 0 }

// repeatPage lists the same page again and again.
func (l *liar) repeatPage(g *wire.Get, r *wire.Rows) {
	if r.More = isListing(g); !r.More {
		return
	}
	if first := l.heard["list"]; first != nil {
		r.Dentries = first.Dentries
	}
	l.heard["list"] = r
}

// replayOldAnswers answers some questions as before the last changes.
func (l *liar) replayOldAnswers(which func(*wire.Get) bool,
	copy func(to, from *wire.Rows)) func(*wire.Get, *wire.Rows) {
	return func(g *wire.Get, r *wire.Rows) {
		if past := l.past[g.String()]; past != nil && which(g) {
			copy(r, past)
		}
	}
}

// TestLies has the masters answer with rows that are forged, withheld, old, or those of other
// places: a mount that knows nothing says so, and never takes them for the truth.
func TestLies(t *testing.T) {
	l := newLiar(t)
	first := func(g *wire.Get) bool { return len(g.Windows) > 0 && g.Windows[0].Index == 0 }
	later := func(g *wire.Get) bool { return len(g.Windows) > 0 && g.Windows[0].Index > 0 }
	for name, lie := range map[string]func(*wire.Get, *wire.Rows){
		"a larger file":                  l.alterRecord(func(n *meta.Inode) { n.Size++ }),
		"a record without authenticator": l.alterRecord(func(n *meta.Inode) { n.Auth = nil }),
		"another's record":               l.alterRecord(func(n *meta.Inode) { n.Ino = l.link }),
		"another name":                   l.otherName,
		"a listing without end":          l.repeatPage,
		"a name withheld from a listing": func(g *wire.Get, r *wire.Rows) {
			if isListing(g) {
				r.Dentries = r.Dentries[1:]
			}
		},
		"an extent withheld": func(_ *wire.Get, r *wire.Rows) { r.Extents = nil },
		"an extent moved": func(_ *wire.Get, r *wire.Rows) {
			for _, row := range r.Extents {
				e, _ := meta.ParseExtent(row.Row)
				e.Chunk++
				row.Row = e.Append(nil)
			}
		},
		"a window withheld": func(_ *wire.Get, r *wire.Rows) {
			if len(r.Windows) > 1 {
				r.Windows = r.Windows[1:]
			}
		},
		"old windows": l.replayOldAnswers(later, func(to, from *wire.Rows) {
			to.Windows, to.Extents = from.Windows,
				from.Extents
		}),
		"an old list of windows": l.replayOldAnswers(first, func(to, from *wire.Rows) { to.Windows = from.Windows }),
		"an old attribute": l.replayOldAnswers(func(g *wire.Get) bool { return len(g.Xattrs) > 0 },
			func(to, from *wire.Rows) { to.Xattrs = from.Xattrs }),
		"no attributes": func(_ *wire.Get, r *wire.Rows) { r.Xattrs = nil },
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			l.heard = map[string]*wire.Rows{}
			l.Answer = lie
			wantKind(t, "look", l.readEverything(l.mount(t, false)), lcfs.Corrupt)
		}))
	}
}

// TestOldRecord has the masters go back to a record that the mount knows to be replaced.
func TestOldRecord(t *testing.T) { harness.RunInVirtualTime(t, testOldRecord) }

func testOldRecord(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	f := m.create(t, root, "f", meta.TypeFile|0o644)
	var row []byte
	w.Answer = func(_ *wire.Get, r *wire.Rows) { row = r.Inodes[0] }
	m.attr(t, f)
	w.Answer = nil
	must(t, m.SetXattr(bg, f, "user.a", []byte("b"), 0))
	w.Answer = func(_ *wire.Get, r *wire.Rows) { r.Inodes[0] = bytes.Clone(row) }
	_, err := m.GetAttr(bg, f)
	wantKind(t, "getattr", err, lcfs.Corrupt)
	w.Answer = nil
	if v, err := m.GetXattr(bg, f, "user.a"); err != nil || string(v) != "b" {
		t.Errorf("afterwards the attribute is %q, %v", v, err)
	}
}

// TestRefusedRows has the masters refuse a write, take the next one, which has the same version of
// the file, and show the refused one instead: its records to who knows the file, and what it put
// into a later window to who does not.
func TestRefusedRows(t *testing.T) { harness.RunInVirtualTime(t, testRefusedRows) }

func testRefusedRows(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	f := m.create(t, root, "f", meta.TypeFile|0o644)
	m.commitCell(t, f, 0, 1)
	m.commitCell(t, f, lcfs.WindowSize, 2)
	var refused *meta.Commit
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if refused = c; c.Extents[0].Chunk == 66 {
			return lcfs.NoSpace
		}
		return 0
	}
	e := meta.Extent{Off: lcfs.WindowSize, Len: cell, Sealed: cell, Chunk: 66, Block: lcfs.ChunkHeaderSize}
	err := m.store.Commit(bg, []filedata.FileUpdate{{Ino: f, Extents: []meta.Extent{e}, Size: e.Range().End(),
		Mtime: 1}}, nil)
	wantKind(t, "write", err, lcfs.NoSpace)
	w.Refuse = nil
	m.commitCell(t, f, lcfs.WindowSize, 77)

	w.Answer = func(_ *wire.Get, r *wire.Rows) {
		for i := range r.Windows {
			r.Windows[i] = refused.Windows[0].Append(nil)
		}
		for _, x := range r.Extents {
			if old, _ := meta.ParseExtent(x.Row); old.Off == e.Off {
				x.Row = e.Append(nil)
			}
		}
	}
	_, _, err = w.mount(t, false).store.Extents(bg, f, lcfs.Range{Len: 2 * lcfs.WindowSize})
	wantKind(t, "read", err, lcfs.Corrupt)
	w.Answer = func(_ *wire.Get, r *wire.Rows) { r.Inodes = [][]byte{refused.Inodes[0].Append(nil)} }
	_, err = m.GetAttr(bg, f)
	wantKind(t, "getattr", err, lcfs.Corrupt)
}

// TestForeignRecord has the masters give two files one inode number, and show the record and the
// content of "secret" to a mount that knows "public": from its attributes, from a look-up, or
// because it has it open.
func TestForeignRecord(t *testing.T) { harness.RunInVirtualTime(t, testForeignRecord) }

func testForeignRecord(t *testing.T) {
	w := newWorld(t)
	// the same volume, as others see it
	there := &world{Master: fakemaster.New(), ring: w.ring, root: w.root}
	there.format(t)
	public := w.mount(t, false).create(t, root, "public", meta.TypeFile|0o644)
	m := there.mount(t, false)
	secret := m.create(t, root, "secret", meta.TypeFile|0o600)
	m.commitCell(t, secret, 0, 99)
	if public != secret {
		t.Fatalf("inode numbers %d and %d", public, secret)
	}
	whole := lcfs.Range{Len: cell}
	var rows *wire.Rows
	there.Answer = func(_ *wire.Get, r *wire.Rows) { rows = r }
	_, _, err := there.mount(t, false).store.Extents(bg, secret, whole)
	must(t, err)
	lie := func(_ *wire.Get, r *wire.Rows) { r.Inodes, r.Extents = rows.Inodes, rows.Extents }

	looked, has, knows := w.mount(t, false), w.mount(t, false), w.mount(t, false)
	knows.attr(t, public)
	_, err = looked.Lookup(bg, root, "public")
	must(t, err)
	_, err = has.Open(bg, public, false)
	must(t, err)
	w.Answer = lie
	_, err = knows.GetAttr(bg, public)
	wantKind(t, "look again", err, lcfs.Corrupt)
	// it forgets all but what is open, and looks after that at once
	has.names.Reset(lcfs.Fenced, has.conn.Renew)
	_, err = looked.Open(bg, public, false)
	wantKind(t, "open after a look-up", err, lcfs.Corrupt)
	_, _, err = has.store.Extents(bg, public, whole)
	wantKind(t, "read what is open", err, lcfs.Corrupt)
}

// TestValueKinds has a symbolic link's target not pass for an attribute: both are values of one
// inode.
func TestValueKinds(t *testing.T) { harness.RunInVirtualTime(t, testValueKinds) }

func testValueKinds(t *testing.T) {
	w := newWorld(t)
	k, err := w.ring.Keys(0, w.ring.Write(0))
	must(t, err)
	sealed := k.SealValue(w.root, seal.ValueSymlink, []byte("x"))
	_, err = k.OpenValue(w.root, seal.ValueXattr, sealed)
	wantKind(t, "open", err, lcfs.Corrupt)
}

// TestBusyInode reads many inodes of which one is held up by a slow commit: it waits, and
// asks no more than it must.
func TestBusyInode(t *testing.T) { harness.RunInVirtualTime(t, testBusyInode) }

func testBusyInode(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	a, b := m.create(t, root, "a", meta.TypeFile|0o644), m.create(t, root, "b", meta.TypeFile|0o644)
	refusing, goOn := make(chan struct{}), make(chan struct{})
	w.Refuse = func(*meta.Commit) lcfs.Kind {
		close(refusing)
		<-goOn
		return 0
	}
	changed := make(chan error)
	go func() { changed <- m.SetXattr(bg, a, "user.a", []byte("b"), 0) }()
	<-refusing
	var gets atomic.Int32
	w.Answer = func(*wire.Get, *wire.Rows) {
		if gets.Add(1) == 1 {
			close(goOn)
		}
	}
	attrs, err := m.Attrs(bg, []lcfs.Ino{a, b})
	must(t, err)
	must(t, <-changed)
	if len(attrs) != 2 || gets.Load() > 4 {
		t.Errorf("%d of 2 inodes after %d requests", len(attrs), gets.Load())
	}
}

// TestSlowAnswer has the answer to a look-up come after the name was removed elsewhere and the
// mount has heard of a newer directory: the name must not stay.
func TestSlowAnswer(t *testing.T) { harness.RunInVirtualTime(t, testSlowAnswer) }

func testSlowAnswer(t *testing.T) {
	w := newWorld(t)
	m, other := w.mount(t, false), w.mount(t, false)
	d := m.create(t, root, "d", meta.TypeDir|0o755)
	other.create(t, d, "x", meta.TypeFile)
	other.create(t, d, "y", meta.TypeFile)
	m.attr(t, d)
	answered, goOn := make(chan struct{}), make(chan struct{})
	var held atomic.Bool
	w.Answer = func(g *wire.Get, _ *wire.Rows) {
		if len(g.Names) > 0 && held.CompareAndSwap(false, true) {
			close(answered)
			<-goOn
		}
	}
	looked := make(chan error)
	go func() {
		_, err := m.Lookup(bg, d, "x")
		looked <- err
	}()
	<-answered
	must(t, other.Unlink(bg, d, "x"))
	_, err := m.Lookup(bg, d, "y")
	must(t, err)
	close(goOn)
	if err := <-looked; err != nil && lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("the slow look-up: %v", err)
	}
	_, err = m.Lookup(bg, d, "x")
	wantKind(t, "lookup", err, lcfs.NotFound)
}
