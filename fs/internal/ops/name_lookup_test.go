package ops_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestHiddenName has the masters leave a name out of what they say of a directory, whether the
// mount has looked into it before or not, and say that there are more names than they list.
func TestHiddenName(t *testing.T) { harness.RunInVirtualTime(t, testHiddenName) }

func testHiddenName(t *testing.T) {
	w := newWorld(t)
	maker := w.mount(t, false)
	d := maker.create(t, root, "d", meta.TypeDir|0o755)
	hidden := maker.create(t, d, "deny.list", meta.TypeFile|0o644)
	maker.create(t, d, "other", meta.TypeFile|0o644)
	looked := w.mount(t, false)
	_, err := looked.Lookup(bg, d, "other")
	must(t, err)
	for _, more := range []bool{false, true} {
		w.Answer = func(_ *wire.Get, r *wire.Rows) {
			r.More = more
			r.Dentries = slices.DeleteFunc(r.Dentries, func(b []byte) bool {
				row, err := meta.ParseDentry(b)
				return err == nil && row.Ino == hidden
			})
		}
		for _, m := range []*mount{looked, w.mount(t, false)} {
			_, err := m.Lookup(bg, d, "deny.list")
			wantKind(t, "look up what is withheld", err, lcfs.Corrupt)
		}
	}
}

// TestNameOfThePast has the masters say of a name what it stood for before a rename replaced it.
func TestNameOfThePast(t *testing.T) { harness.RunInVirtualTime(t, testNameOfThePast) }

func testNameOfThePast(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	d := m.create(t, root, "d", meta.TypeDir|0o755)
	old := m.create(t, d, "conf", meta.TypeFile|0o644)
	_, err := m.Link(bg, old, root, "kept") // its record stays
	must(t, err)
	var past *wire.Rows
	w.Answer = func(g *wire.Get, r *wire.Rows) {
		if len(g.Names) > 0 {
			past = r
		}
	}
	looked := w.mount(t, false)
	_, err = looked.Lookup(bg, d, "conf")
	must(t, err)
	w.Answer = nil
	m.create(t, d, "new", meta.TypeFile|0o644)
	must(t, m.Rename(bg, d, "new", d, "conf", 0))
	fresh := w.mount(t, false)
	fresh.attr(t, d)
	w.Answer = func(g *wire.Get, r *wire.Rows) {
		if len(g.Names) > 0 {
			// with the present record of the directory
			r.Dentries, r.Inodes = past.Dentries, append(r.Inodes[:1:1], past.Inodes[1:]...)
		}
	}
	for _, m := range []*mount{fresh, looked} {
		_, err := m.Lookup(bg, d, "conf")
		wantKind(t, "look up what was replaced", err, lcfs.Corrupt)
	}
}

// TestForgedName has the masters give a name to another file, in a directory of which nobody reads
// all names to look one up.
func TestForgedName(t *testing.T) { harness.RunInVirtualTime(t, testForgedName) }

func testForgedName(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	d := m.create(t, root, "d", meta.TypeDir|0o755)
	for i := range 70 {
		m.create(t, d, fmt.Sprint(i), meta.TypeFile|0o644)
	}
	var other meta.Dentry
	var inodes [][]byte
	answers := func(answer func(asked *meta.Dentry, r *wire.Rows)) {
		w.Answer = func(g *wire.Get, r *wire.Rows) {
			for i, b := range r.Dentries {
				row, err := meta.ParseDentry(b)
				if must(t, err); len(g.Names) > 0 && bytes.Equal(row.Name, g.Names[0].Name) {
					answer(&row, r)
					r.Dentries[i] = row.Append(nil)
				}
			}
		}
	}
	answers(func(asked *meta.Dentry, r *wire.Rows) { other, inodes = *asked, r.Inodes })
	_, err := w.mount(t, false).Lookup(bg, d, "7")
	must(t, err)
	answers(func(asked *meta.Dentry, r *wire.Rows) {
		asked.Ino, asked.FID = other.Ino, other.FID
		r.Inodes = inodes
	})
	_, err = w.mount(t, false).Lookup(bg, d, "8")
	wantKind(t, "look up a name that was given to another file", err, lcfs.Corrupt)
}

// TestNamesElsewhere looks up names of directories around the size up to which they are read whole,
// while another mount changes them. Each takes one question, and another one if the directory is
// small and has changed; a large one is not listed again and again.
func TestNamesElsewhere(t *testing.T) { harness.RunInVirtualTime(t, testNamesElsewhere) }

func testNamesElsewhere(t *testing.T) {
	w := newWorld(t)
	m, other := w.mount(t, false), w.mount(t, false)
	name := func(i int) string { return fmt.Sprint("file", i) }
	for _, count := range []int{0, 1, 63, 64, 65, 200} {
		d := other.create(t, root, fmt.Sprint("d", count), meta.TypeDir|0o755)
		for i := range count {
			other.create(t, d, name(i), meta.TypeFile|0o644)
		}
		looks, asked, rows := 0, 0, 0
		look := func(i int) error {
			looks++
			w.Answer = func(_ *wire.Get, r *wire.Rows) {
				asked++
				rows += len(r.Dentries)
			}
			_, err := m.Lookup(bg, d, name(i))
			w.Answer = nil
			return err
		}
		wantKind(t, "look up what never was", look(count), lcfs.NotFound)
		for i := range count {
			must(t, look(i))
			must(t, other.Unlink(bg, d, name(i)))
			wantKind(t, "look up what is gone", look(i), lcfs.NotFound)
		}
		most := looks + 1 // the first asks for the directory itself too
		if count <= 64 {
			most += count
		}
		if asked > most || count > 64 && rows > 64+looks {
			t.Errorf("%d names: %d look-ups took %d questions, and the answers had %d names", count, looks, asked, rows)
		}
	}
}
