package ops_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// inBothModes runs f on a mount with the lease and on one without.
func inBothModes(t *testing.T, f func(t *testing.T, w *world, m *mount)) {
	for _, name := range []string{"alone", "through"} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t).withData(t)
			m := w.mount(t, false)
			if name == "alone" {
				m.grantVolumeLease()
			}
			f(t, w, m)
		}))
	}
}

func (m *mount) attr(t testing.TB, ino lcfs.Ino) ops.Attr {
	t.Helper()
	a, err := m.GetAttr(bg, ino)
	must(t, err)
	return a
}

func (m *mount) openFile(t testing.TB, ino lcfs.Ino) ops.File {
	t.Helper()
	f, err := m.Open(bg, ino, false)
	must(t, err)
	return f
}

func (m *mount) read(t testing.TB, f ops.File) []byte {
	t.Helper()
	if !f.Append {
		m.attr(t, f.Ino) // as the kernel does before it reads
	}
	b := make([]byte, 1<<20)
	n, err := m.Read(bg, f, 0, b)
	must(t, err)
	return b[:n]
}

const root = lcfs.RootIno

// TestTimes checks which times an operation changes: that it does, and not those of others.
func TestTimes(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		d := m.create(t, root, "d", meta.TypeDir|0o755)
		e := m.create(t, root, "e", meta.TypeDir|0o755)
		f := m.create(t, d, "f", meta.TypeFile|0o644)
		mode, old := uint32(0o600), int64(5)
		for _, c := range []struct {
			name           string
			do             func() error
			mtimes, ctimes []lcfs.Ino
		}{
			{"link", func() error { _, err := m.Link(bg, f, e, "g"); return err }, []lcfs.Ino{e}, []lcfs.Ino{e, f}},
			{"unlink", func() error { return m.Unlink(bg, e, "g") }, []lcfs.Ino{e}, []lcfs.Ino{e, f}},
			{"rename", func() error { return m.Rename(bg, d, "f", e, "f", 0) }, []lcfs.Ino{d, e}, []lcfs.Ino{d, e, f}},
			{"chmod", func() error { _, err := m.SetAttr(bg, f, ops.Change{Mode: &mode}); return err }, nil,
				[]lcfs.Ino{f}},
			{"utimes", func() error { _, err := m.SetAttr(bg, f, ops.Change{Mtime: &old}); return err }, []lcfs.Ino{f},
				[]lcfs.Ino{f}},
			{"setxattr", func() error { return m.SetXattr(bg, f, "user.a", []byte("b"), 0) }, nil, []lcfs.Ino{f}},
			{"mkdir", func() error { _, err := m.Create(bg, d, "s", meta.TypeDir, 0, ops.Caller{}); return err },
				[]lcfs.Ino{d}, []lcfs.Ino{d}},
			{"rmdir", func() error { return m.Rmdir(bg, d, "s") }, []lcfs.Ino{d}, []lcfs.Ino{d}},
			{"lookup", func() error { _, err := m.Lookup(bg, e, "f"); return err }, nil, nil},
		} {
			before := map[lcfs.Ino]ops.Attr{}
			for _, ino := range []lcfs.Ino{d, e, f} {
				before[ino] = m.attr(t, ino)
			}
			must(t, c.do())
			for ino, was := range before {
				is := m.attr(t, ino)
				if got, want := is.Mtime != was.Mtime, contains(c.mtimes, ino); got != want {
					t.Errorf("%s: mtime of %d changed: %v", c.name, ino, got)
				}
				if got, want := is.Ctime > was.Ctime, contains(c.ctimes, ino); got != want {
					t.Errorf("%s: ctime of %d grew: %v", c.name, ino, got)
				}
			}
		}
	})
}

func contains(list []lcfs.Ino, ino lcfs.Ino) bool {
	return slices.Contains(list, ino)
}

// TestOwner has a directory hand its group on if it is setgid, and the right to do so to
// directories.
func TestOwner(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		d := m.create(t, root, "d", meta.TypeDir|0o2755)
		gid := uint32(50)
		_, err := m.SetAttr(bg, d, ops.Change{GID: &gid})
		must(t, err)
		for name, mode := range map[string]uint32{"f": meta.TypeFile | 0o644, "s": meta.TypeDir | 0o755} {
			a, err := m.Create(bg, d, name, mode, 0, ops.Caller{UID: 7, GID: 8})
			must(t, err)
			if a.UID != 7 || a.GID != gid || a.Mode&0o2000 != 0 != a.IsDir() {
				t.Errorf("%s: %d:%d, mode %o", name, a.UID, a.GID, a.Mode)
			}
		}
		f := m.create(t, root, "f", meta.TypeFile|0o6755)
		_, err = m.DropPrivileges(bg, f)
		must(t, err)
		if a := m.attr(t, f); a.Mode != meta.TypeFile|0o755 {
			t.Errorf("mode %o after a write by another", a.Mode)
		}
	})
}

// TestErrors holds which of several errors comes first, where programs rely on it.
func TestErrors(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		d := m.create(t, root, "d", meta.TypeDir|0o755)
		s := m.create(t, d, "s", meta.TypeDir|0o755)
		f := m.create(t, root, "f", meta.TypeFile|0o644)
		long := string(bytes.Repeat([]byte("n"), lcfs.MaxName+1))
		create := func(dir lcfs.Ino, name string) error {
			_, err := m.Create(bg, dir, name, meta.TypeFile, 0, ops.Caller{})
			return err
		}
		link := func(ino, dir lcfs.Ino, name string) error {
			_, err := m.Link(bg, ino, dir, name)
			return err
		}
		wantKind(t, "create of a long name", create(d, long), lcfs.NameTooLong)
		wantKind(t, "create of a long name in a new directory", create(s, long), lcfs.NameTooLong)
		wantKind(t, "create of ..", create(s, ".."), lcfs.Invalid)
		wantKind(t, "create in a file", create(f, "x"), lcfs.NotDir)
		wantKind(t, "link of a directory", link(d, root, "x"), lcfs.NotPermitted)
		wantKind(t, "link over a name", link(f, root, "d"), lcfs.Exist)
		wantKind(t, "rename into itself", m.Rename(bg, root, "d", s, "x", 0), lcfs.Invalid)
		wantKind(t, "rename over a full directory", m.Rename(bg, d, "s", root, "d", 0), lcfs.NotEmpty)
		wantKind(t, "rename with unknown flags", m.Rename(bg, root, "f", root, "x", 8), lcfs.Invalid)
		wantKind(t, "readlink of a file", readlink(m, f), lcfs.Invalid)
		wantKind(t, "size beyond all", setSize(m, f, lcfs.MaxFileSize+1), lcfs.TooLarge)
		wantKind(t, "access control list that is none", m.SetXattr(bg, f, "system.posix_acl_access", []byte("x"), 0),
			lcfs.Invalid)
		wantKind(t, "attribute with a long name", m.SetXattr(bg, f, "user."+long, []byte("x"), 0), lcfs.NameTooLong)
		must(t, m.Rmdir(bg, d, "s"))
		if err := create(s, "x"); lcfs.KindOf(err) != lcfs.NotFound && lcfs.KindOf(err) != lcfs.Stale {
			t.Errorf("create in a removed directory: %v", err)
		}
	})
}

func readlink(m *mount, ino lcfs.Ino) error { _, err := m.Readlink(bg, ino); return err }

func setSize(m *mount, ino lcfs.Ino, size int64) error {
	_, err := m.SetAttr(bg, ino, ops.Change{Size: &size})
	return err
}

// TestNumbersLast has mounts come one after another, each of which makes a file. Many programs of
// 32 bits have no room for inode numbers from 2^32 on: a million such mounts come before that.
func TestNumbersLast(t *testing.T) { harness.RunInVirtualTime(t, testNumbersLast) }

func testNumbersLast(t *testing.T) {
	w := newWorld(t)
	var last lcfs.Ino
	for i := range 10 {
		last = w.mount(t, false).create(t, lcfs.RootIno, fmt.Sprint(i), meta.TypeFile|0o644)
	}
	if last > 11<<12 {
		t.Errorf("ten mounts have used %d inode numbers for a file each", last)
	}
}

// TestSameInode renames one name of a file onto another: nothing happens.
func TestSameInode(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		f := m.create(t, root, "f", meta.TypeFile|0o644)
		_, err := m.Link(bg, f, root, "g")
		must(t, err)
		must(t, m.Rename(bg, root, "f", root, "g", 0))
		must(t, m.Rename(bg, root, "f", root, "f", 0))
		for _, name := range []string{"f", "g"} {
			if a, err := m.Lookup(bg, root, name); err != nil || a.Ino != f || a.Nlink != 2 {
				t.Errorf("%s: inode %d with %d links, %v", name, a.Ino, a.Nlink, err)
			}
		}
	})
}

// TestSameNoMore is TestSameInode for a mount that has not heard yet that one of the names has
// another file.
func TestSameNoMore(t *testing.T) { harness.RunInVirtualTime(t, testSameNoMore) }

func testSameNoMore(t *testing.T) {
	w := newWorld(t)
	m, other := w.mount(t, false), w.mount(t, false)
	f := m.create(t, root, "f", meta.TypeFile|0o644)
	_, err := m.Link(bg, f, root, "g")
	must(t, err)
	must(t, other.Unlink(bg, root, "g"))
	other.create(t, root, "g", meta.TypeFile|0o644)
	must(t, m.Rename(bg, root, "f", root, "g", 0))
	if a, err := other.Lookup(bg, root, "g"); err != nil || a.Ino != f {
		t.Errorf("g is inode %d, %v, want %d", a.Ino, err, f)
	}
}

// TestOpenUnlinked reads and writes files that have lost their names, by removal and by a rename
// over them; they are gone with their last handle.
func TestOpenUnlinked(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *world, m *mount) {
		a, b := m.create(t, root, "a", meta.TypeFile|0o644), m.create(t, root, "b", meta.TypeFile|0o644)
		fa, fb := m.openFile(t, a), m.openFile(t, b)
		must(t, m.Write(bg, fa, 0, []byte("old a")))
		must(t, m.Write(bg, fb, 0, []byte("old b")))
		must(t, m.Unlink(bg, root, "a"))
		c := m.create(t, root, "c", meta.TypeFile|0o644)
		must(t, m.Rename(bg, root, "c", root, "b", 0))
		must(t, m.SyncAll(bg))
		must(t, m.Write(bg, fa, 4, []byte("A!")))
		for f, want := range map[ops.File]string{fa: "old A!", fb: "old b"} {
			if got := m.read(t, f); string(got) != want {
				t.Errorf("inode %d: %q, want %q", f.Ino, got, want)
			}
			if n := m.attr(t, f.Ino).Nlink; n != 0 {
				t.Errorf("inode %d has %d links", f.Ino, n)
			}
		}
		m.Release(a)
		m.Release(b)
		must(t, m.SyncAll(bg))
		m.conn.AwaitReleases()
		if got, err := m.Lookup(bg, root, "b"); err != nil || got.Ino != c {
			t.Errorf("b is inode %d, %v", got.Ino, err)
		}
		if n := w.Count(); n != 2 {
			t.Errorf("%d inodes are left, want the root and b", n)
		}
	})
}

// TestChangeUnlinked changes a file that the masters keep only because it is open, and closes it:
// nothing else may be lost with that change.
func TestChangeUnlinked(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		ino := m.create(t, root, "a", meta.TypeFile|0o644)
		m.openFile(t, ino)
		must(t, m.Unlink(bg, root, "a"))
		must(t, m.SyncAll(bg))
		mode := uint32(0o600)
		_, err := m.SetAttr(bg, ino, ops.Change{Mode: &mode})
		must(t, err)
		m.create(t, root, "b", meta.TypeFile|0o644)
		m.Release(ino)
		must(t, m.SyncAll(bg))
	})
}

// TestTruncate changes sizes below and above data that is committed, and data that is not.
func TestTruncate(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *world, m *mount) {
		ino := m.create(t, root, "f", meta.TypeFile|0o644)
		f := m.openFile(t, ino)
		defer m.Release(ino)
		var want []byte
		write := func(off int, s string) {
			t.Helper()
			must(t, m.Write(bg, f, int64(off), []byte(s)))
			want = append(want, make([]byte, max(0, off+len(s)-len(want)))...)
			copy(want[off:], s)
		}
		size := func(n int) {
			t.Helper()
			must(t, setSize(m, ino, int64(n)))
			want = append(want, make([]byte, max(0, n-len(want)))...)[:n]
		}
		check := func(what string) {
			t.Helper()
			if got := m.read(t, f); !bytes.Equal(got, want) || m.attr(t, ino).Size != int64(len(want)) {
				t.Errorf("%s: %q (size %d), want %q", what, got, m.attr(t, ino).Size, want)
			}
		}
		write(0, "0123456789")
		size(5)
		check("cut dirty data")
		size(8)
		check("extended over dirty data")
		must(t, m.Fsync(bg, ino))
		check("committed")
		size(3)
		size(6)
		check("cut and extended committed data")
		write(10, "ab")
		check("written behind the end")
		size(11)
		check("cut through what is dirty")
		must(t, m.SyncAll(bg))
		check("synced")
		other := w.mount(t, false)
		if got := other.read(t, other.openFile(t, ino)); !bytes.Equal(got, want) {
			t.Errorf("another mount reads %q, want %q", got, want)
		}
	})
}

// TestPinnedTime sets the mtime of a file with uncommitted data: committing it must not set it
// again, a later write must.
func TestPinnedTime(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		ino := m.create(t, root, "f", meta.TypeFile|0o644)
		f := m.openFile(t, ino)
		defer m.Release(ino)
		must(t, m.Write(bg, f, 0, []byte("x")))
		past := int64(1e18)
		_, err := m.SetAttr(bg, ino, ops.Change{Mtime: &past})
		must(t, err)
		if got := m.attr(t, ino).Mtime; got != past {
			t.Errorf("mtime %d before the commit", got)
		}
		must(t, m.Fsync(bg, ino))
		if got := m.attr(t, ino).Mtime; got != past {
			t.Errorf("mtime %d after the commit", got)
		}
		must(t, m.Write(bg, f, 0, []byte("y")))
		if got := m.attr(t, ino).Mtime; got <= past {
			t.Errorf("mtime %d after another write", got)
		}
		must(t, m.Fsync(bg, ino))
		if got := m.attr(t, ino).Mtime; got <= past {
			t.Errorf("mtime %d after its commit", got)
		}
	})
}

// TestAllocateRoom takes room for granted that snapshots would make, and no more.
func TestAllocateRoom(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		ino := m.create(t, root, "f", meta.TypeFile|0o644)
		must(t, m.Allocate(bg, ino, 0, lcfs.Range{Len: 2 << 40}))
		wantKind(t, "more", m.Allocate(bg, ino, 0, lcfs.Range{Len: 5 << 40}), lcfs.NoSpace)
	})
}

// TestHoles makes holes, and finds them in a file that is larger than anybody could look through.
func TestHoles(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		ino := m.create(t, root, "f", meta.TypeFile|0o644)
		f := m.openFile(t, ino)
		defer m.Release(ino)
		const far = int64(1) << 57
		must(t, setSize(m, ino, far+10))
		// more than there is room for, but it has this size already
		must(t, m.Allocate(bg, ino, 0, lcfs.Range{Len: far}))
		must(t, m.Write(bg, f, 0, bytes.Repeat([]byte("x"), 100)))
		must(t, m.Write(bg, f, far, []byte("y")))
		must(t, m.Allocate(bg, ino, ops.AllocatePunchHole|ops.AllocateKeepSize, lcfs.Range{Off: 10, Len: 20}))
		must(t, m.Allocate(bg, ino, ops.AllocateZeroRange, lcfs.Range{Off: 90, Len: far - 90}))
		for _, c := range []struct {
			off  int64
			hole bool
			want int64
		}{
			{0, false, 0}, {0, true, 10}, {10, false, 30}, {12, true, 12}, {30, true, 90}, {90, false, far},
			{far, true, far + 1},
			{far + 1, false, -1}, {far + 10, true, -1}, {-1, false, -1},
		} {
			got, err := m.Seek(bg, ino, c.off, c.hole)
			if c.want < 0 {
				wantKind(t, "seek", err, lcfs.RangeInvalid)
			} else if err != nil || got != c.want {
				t.Errorf("from %d, hole %v: %d, %v, want %d", c.off, c.hole, got, err, c.want)
			}
		}
		if a := m.attr(t, ino); a.Size-a.Holes != 71 {
			t.Errorf("%d bytes are stored, want 71", a.Size-a.Holes)
		}
		must(t, setSize(m, ino, 20))
		want := append(bytes.Repeat([]byte("x"), 10), make([]byte, 10)...)
		if got := m.read(t, f); !bytes.Equal(got, want) {
			t.Errorf("read %q", got)
		}
		wantKind(t, "unknown mode", m.Allocate(bg, ino, 0x40, lcfs.Range{Len: 1}), lcfs.Unsupported)

		sparse := m.create(t, root, "sparse", meta.TypeFile|0o644)
		f = m.openFile(t, sparse)
		defer m.Release(sparse)
		must(t, m.Write(bg, f, 1<<20, []byte("sparse")))
		before := m.attr(t, sparse)
		must(t, m.Fsync(bg, sparse))
		for _, a := range []ops.Attr{before, m.attr(t, sparse)} {
			if a.Size-a.Holes != 6 {
				t.Errorf("%d bytes are stored, want 6", a.Size-a.Holes)
			}
		}
	})
}

// TestAppend has two mounts append to one file.
func TestAppend(t *testing.T) { harness.RunInVirtualTime(t, testAppend) }

func testAppend(t *testing.T) {
	w := newWorld(t).withData(t)
	a, b := w.mount(t, false), w.mount(t, false)
	ino := a.create(t, root, "log", meta.TypeFile|0o644)
	fa, err := a.Open(bg, ino, true)
	must(t, err)
	fb, err := b.Open(bg, ino, true)
	must(t, err)
	if !fa.Append || !fb.Append {
		t.Error("a file that others append to was not opened for it")
	}
	for range 5 { // 0: the kernel knows nothing of what the other mount has written
		must(t, a.Write(bg, fa, 0, []byte("a")))
		must(t, b.Write(bg, fb, 0, []byte("b")))
	}
	a.grantVolumeLease()
	must(t, a.Write(bg, fa, 5, []byte("c")))
	must(t, a.Write(bg, fa, 5, []byte("d")))
	a.recallVolumeLease(t)
	a.Appended()
	must(t, a.data.WriteOutIf(bg, matchAll))
	must(t, b.Write(bg, fb, 5, []byte("e")))
	must(t, a.Write(bg, fa, 12, []byte("f")))
	if got := b.read(t, fb); string(got) != "ababababab"+"cdef" {
		t.Errorf("the file has %q", got)
	}
}

// TestManyExtents writes over more extents than a command may remove, and cuts a file with as many.
func TestManyExtents(t *testing.T) { harness.RunInVirtualTime(t, testManyExtents) }

func testManyExtents(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	const many = 5000
	update := filedata.FileUpdate{Ino: ino}
	fill := func(chunk lcfs.ChunkID) {
		t.Helper()
		update.Extents = update.Extents[:0]
		for i := range int64(many) {
			update.Extents = append(update.Extents, meta.Extent{Off: i * 2 * cell, Len: cell, Sealed: cell,
				Chunk: chunk, Block: lcfs.ChunkHeaderSize})
		}
		must(t, m.store.Commit(bg, []filedata.FileUpdate{update}, nil))
	}
	count := func(want int) {
		t.Helper()
		list, _, err := w.mount(t, false).store.Extents(bg, ino, lcfs.Range{Len: lcfs.WindowSize})
		if err != nil || len(list) != want {
			t.Errorf("%d extents, %v, want %d", len(list), err, want)
		}
	}
	fill(1)
	fill(2)
	count(many)
	size := int64(2 * many * cell)
	update.Extents = []meta.Extent{{Len: uint32(size), Sealed: uint32(size), Chunk: 3, Block: lcfs.ChunkHeaderSize}}
	must(t, m.store.Commit(bg, []filedata.FileUpdate{update}, nil))
	if got := m.attr(t, ino).Size; got != size {
		t.Errorf("size %d, want %d", got, size)
	}
	count(4) // one in each command
	fill(4)
	must(t, setSize(m, ino, cell))
	count(1)
}

// TestAppendsInOneCommit commits two writes to the end of one file at once: the second goes behind
// the first.
func TestAppendsInOneCommit(t *testing.T) { harness.RunInVirtualTime(t, testAppendsInOneCommit) }

func testAppendsInOneCommit(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	var updates []filedata.FileUpdate
	for i := range uint32(2) {
		e := meta.Extent{Len: cell, Sealed: cell, Chunk: 1, Block: lcfs.ChunkHeaderSize + i*2*cell}
		updates = append(updates, filedata.FileUpdate{Ino: ino, Extents: []meta.Extent{e}, Size: cell, Append: true})
	}
	must(t, m.store.Commit(bg, updates, nil))
	list, size, err := m.store.Extents(bg, ino, lcfs.Range{Len: 4 * cell})
	if err != nil || size != 2*cell || len(list) != 2 || list[1].Off != cell {
		t.Errorf("size %d, extents %+v, %v", size, list, err)
	}
}

// TestOverwrittenInOneCommit goes on with a stream and writes over its beginning in one commit:
// joining the new piece with the row in front of it must not bring back what that row had.
func TestOverwrittenInOneCommit(t *testing.T) {
	harness.RunInVirtualTime(t, testOverwrittenInOneCommit)
}

func testOverwrittenInOneCommit(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	const size, sealed = lcfs.BlockSize, lcfs.BlockSize + lcfs.BlockOverhead
	piece := func(off int64, place uint32) meta.Extent {
		return meta.Extent{Off: off, Len: size, Sealed: size, Chunk: 1, Block: lcfs.ChunkHeaderSize + place*sealed}
	}
	first, more, over := piece(0, 0), piece(size, 1), piece(0, 2)
	must(t, m.store.Commit(bg, []filedata.FileUpdate{{Ino: ino, Extents: []meta.Extent{first}}}, nil))
	must(t, m.store.Commit(bg, []filedata.FileUpdate{{Ino: ino, Extents: []meta.Extent{over, more}}}, nil))
	list, _, err := m.store.Extents(bg, ino, lcfs.Range{Len: 2 * size})
	if err != nil || len(list) != 2 || list[0] != over || list[1] != more {
		t.Errorf("%+v, %v, want %+v and %+v", list, err, over, more)
	}
}

// TestManyXattrs gives a file extended attributes until there is no more room. Another mount can
// read them all.
func TestManyXattrs(t *testing.T) { harness.RunInVirtualTime(t, testManyXattrs) }

func testManyXattrs(t *testing.T) {
	for size, atLeast := range map[int]int{lcfs.MaxXattr: 10, 1: 1000} {
		w := newWorld(t)
		m := w.mount(t, false)
		m.grantVolumeLease()
		f := m.create(t, root, "f", meta.TypeFile|0o644)
		count, err := 0, error(nil)
		for ; err == nil && count < 10_000; count++ {
			err = m.SetXattr(bg, f, fmt.Sprint("user.", count), make([]byte, size), 0)
		}
		wantKind(t, "one too many", err, lcfs.NoSpace)
		must(t, m.SetXattr(bg, f, "user.0", make([]byte, size), 0))
		must(t, m.SyncNames(bg, f))
		list, err := w.mount(t, false).ListXattr(bg, f)
		if err != nil || len(list) != count-1 || len(list) < atLeast {
			t.Errorf("%d attributes of %d bytes, listed %d, %v", count-1, size, len(list), err)
		}
	}
}
