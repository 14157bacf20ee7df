package ops_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const window = lcfs.WindowSize

// createWithBytesAt makes a file that has some bytes at each of these offsets, all committed.
func (m *mount) createWithBytesAt(t testing.TB, name string, size int, offs ...int64) ops.File {
	t.Helper()
	f := m.openFile(t, m.create(t, root, name, meta.TypeFile|0o644))
	for _, off := range offs {
		p := make([]byte, size)
		for i := range p {
			p[i] = byte(off/7) + byte(i*i>>3)
		}
		must(t, m.Write(bg, f, off, p))
	}
	must(t, m.SyncAll(bg))
	return f
}

func (m *mount) copy(t testing.TB, from ops.File, off int64, to ops.File, at, n int64) {
	t.Helper()
	for n > 0 {
		done, err := m.Copy(bg, ops.Source{Ino: from.Ino, FID: from.FID}, off, to, at, n)
		must(t, err)
		if done == 0 {
			return
		}
		off, at, n = off+done, at+done, n-done
	}
}

// readPart reads n bytes at off, fewer at the end.
func (m *mount) readPart(t testing.TB, f ops.File, off int64, n int) []byte {
	t.Helper()
	m.attr(t, f.Ino)
	b := make([]byte, n)
	got, err := m.Read(bg, f, off, b)
	must(t, err)
	return b[:got]
}

func (m *mount) extents(t testing.TB, ino lcfs.Ino) []meta.Extent {
	t.Helper()
	list, _, err := m.store.Extents(bg, ino, lcfs.Range{Len: lcfs.MaxFileSize})
	must(t, err)
	return list
}

// TestCopy copies a file with holes to other places in another one, with any alignment: over what
// is there, across windows, and into a new file. The bytes are the same for every mount, and
// nothing new is stored.
func TestCopy(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *world, m *mount) {
		offs := []int64{100, window - 50_000, 2*window - 7, 3 * window}
		src := m.createWithBytesAt(t, "src", 100_000, offs...)
		const size = 3*window + 100_000
		for _, at := range []int64{0, 1, 4096, window - 1, window + 12_345, 5 * window} {
			for _, old := range [][]int64{nil, {at, at + 70_000, at + window - 40_000, at + size + 10}} {
				dst := m.createWithBytesAt(t, fmt.Sprint("dst", at, len(old)), 60_000, old...)
				chunks := w.chunksOf(m.extents(t, dst.Ino), m.extents(t, src.Ino))
				before := m.readPart(t, dst, at+size, 100_000)
				m.copy(t, src, 0, dst, at, size+1000)
				must(t, m.SyncAll(bg))
				for _, other := range []*mount{m, w.mount(t, false)} {
					for _, off := range append(offs, 200_000, window+100_000) {
						if !bytes.Equal(m.readPart(t, src, off, 90_000), other.readPart(t, dst, at+off, 90_000)) {
							t.Errorf("copied to %d: other bytes at %d", at, off)
						}
					}
					if after := other.readPart(t, dst, at+size, 100_000); !bytes.Equal(before, after) {
						t.Errorf("copied to %d: what is behind it has changed", at)
					}
				}
				if old == nil && m.attr(t, dst.Ino).Size != at+size {
					t.Errorf("copied to %d: size %d", at, m.attr(t, dst.Ino).Size)
				}
				for _, e := range m.extents(t, dst.Ino) {
					if !chunks[e.Chunk] {
						t.Errorf("copied to %d: new bytes in chunk %v", at, e.Chunk)
					}
				}
				if stored := m.attr(t, dst.Ino); stored.Size-stored.Holes > 800_000 {
					t.Errorf("copied to %d: holes are filled: %d bytes of %d", at, stored.Size-stored.Holes, stored.Size)
				}
			}
		}
	})
}

func (*world) chunksOf(lists ...[]meta.Extent) map[lcfs.ChunkID]bool {
	all := map[lcfs.ChunkID]bool{}
	for _, list := range lists {
		for _, e := range list {
			all[e.Chunk] = true
		}
	}
	return all
}

// TestCopyWithin copies within one file, and back from a copy, after the source has gone.
func TestCopyWithin(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *world, m *mount) {
		a := m.createWithBytesAt(t, "a", 200_000, 0)
		want := m.readPart(t, a, 0, 200_000)
		m.copy(t, a, 1000, a, 300_000, 100_000)
		_, err := m.Copy(bg, ops.Source{Ino: a.Ino, FID: a.FID}, 0, a, 5000, 10_000)
		wantKind(t, "copy over itself", err, lcfs.Invalid)
		end := m.createWithBytesAt(t, "end", 10_000, 0)
		n, err := m.Copy(bg, ops.Source{Ino: end.Ino, FID: end.FID}, 1000, end, 200_000, 100_000)
		if must(t, err); n != 9000 {
			t.Errorf("%d bytes copied behind the end of the same file, which had 9000 behind the first", n)
		}
		b := m.createWithBytesAt(t, "b", 10)
		m.copy(t, a, 0, b, 7, 1<<20)
		must(t, m.Unlink(bg, root, "a"))
		m.Release(a.Ino)
		must(t, m.SyncAll(bg))
		c := m.createWithBytesAt(t, "c", 10)
		m.copy(t, b, 7, c, 0, 1<<20)
		m.copy(t, c, 300_000, b, 0, 50_000)
		must(t, m.SyncAll(bg))
		other := w.mount(t, false)
		for what, got := range map[string][]byte{"c": other.readPart(t, c, 0, 200_000),
			"c, copied within a": append(want[:1000:1000], append(other.readPart(t, c, 300_000, 100_000), want[101_000:]...)...),
			"b, copied back":     append(want[:1000:1000], append(other.readPart(t, b, 0, 50_000), want[51_000:]...)...)} {
			if !bytes.Equal(got, want) {
				t.Errorf("%s has other bytes", what)
			}
		}
	})
}

// TestCopyInPieces holds that a copy has as many extents as its source, however small the pieces
// are that it is made of.
func TestCopyInPieces(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		a, b := m.createWithBytesAt(t, "a", 3<<20, 0), m.createWithBytesAt(t, "b", 0)
		for off := int64(0); off < 3<<20; off += 10_001 {
			m.copy(t, a, off, b, off+5, 10_001)
		}
		if was, is := len(m.extents(t, a.Ino)), len(m.extents(t, b.Ino)); is != was {
			t.Errorf("%d extents for %d", is, was)
		}
		if !bytes.Equal(m.readPart(t, a, 0, 3<<20), m.readPart(t, b, 5, 3<<20)) {
			t.Error("other bytes")
		}
	})
}

// TestCopyFragments copies files of many extents over one another, which takes many changes.
func TestCopyFragments(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *world, m *mount) {
		files := make([]ops.File, 2)
		for i := range files {
			var offs []int64
			for off := range int64(1200) {
				offs = append(offs, off*20_000+int64(i)*5000)
			}
			files[i] = m.createWithBytesAt(t, fmt.Sprint(i), 10, offs...)
		}
		m.copy(t, files[0], 0, files[1], 0, 1<<40)
		must(t, m.SyncAll(bg))
		other := w.mount(t, false)
		for off := int64(0); off < 1200*20_000; off += 1 << 20 {
			if !bytes.Equal(m.readPart(t, files[0], off, 1<<20), other.readPart(t, files[1], off, 1<<20)) &&
				off < 1199*20_000-1<<20 {
				t.Fatalf("other bytes at %d", off)
			}
		}
		if n := len(m.extents(t, files[0].Ino)); n != 1200 {
			t.Errorf("the source has %d extents: this test shows nothing", n)
		}
	})
}

// TestCopyUncommitted copies what was just written: much of it once it is committed, little not at
// all, as the kernel is quicker.
func TestCopyUncommitted(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		a, b := m.createWithBytesAt(t, "a", 10), m.createWithBytesAt(t, "b", 10)
		must(t, m.Write(bg, a, 0, bytes.Repeat([]byte("a"), 3<<20)))
		m.copy(t, a, 0, b, 0, 3<<20)
		if got := m.readPart(t, b, 2<<20, 2<<20); !bytes.Equal(got, bytes.Repeat([]byte("a"), 1<<20)) {
			t.Errorf("%d other bytes", len(got))
		}
		must(t, m.Write(bg, a, 0, []byte("b")))
		_, err := m.Copy(bg, ops.Source{Ino: a.Ino, FID: a.FID}, 0, b, 0, 1)
		wantKind(t, "copy of a byte that is not committed", err, lcfs.Unsupported)
	})
}

// Sharing the extents of a file without a write lease takes two commits. A small file is cheaper to
// read and write.
func TestCopyOfSmallForeignFile(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	small, large := m.createWithBytesAt(t, "small", 32<<10-1, 0), m.createWithBytesAt(t, "large", 32<<10, 0)
	own := m.create(t, root, "own", meta.TypeDir|0o755)
	m.conn.SetTrust(time.Hour)
	m.names.Grant([]lcfs.Ino{own}, true, metadata.Terms{})
	to := m.openFile(t, m.create(t, own, "copy", meta.TypeFile|0o644))
	_, err := m.Copy(bg, ops.Source{Ino: small.Ino, FID: small.FID}, 0, to, 0, 1<<20)
	wantKind(t, "copying the small file", err, lcfs.Unsupported)
	m.copy(t, large, 0, to, 0, 1<<20)
}
