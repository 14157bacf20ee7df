package ops_test

import (
	"slices"
	"testing"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestPresent has names of a listing replaced, removed and made anew after it was taken, by the
// mount that lists and by another: what is told of a name then is what stands under it now.
func TestPresent(t *testing.T) { harness.RunInVirtualTime(t, testPresent) }

func testPresent(t *testing.T) {
	for _, alone := range []bool{true, false} {
		w := newWorld(t)
		m := w.mount(t, false)
		other := m
		if alone {
			m.grantVolumeLease()
		} else {
			other = w.mount(t, false)
		}
		old := map[string]lcfs.Ino{}
		for _, name := range []string{"kept", "saved", "removed", "again", "saved.new"} {
			old[name] = m.create(t, root, name, meta.TypeFile|0o644)
		}
		list, _, err := m.List(bg, root)
		must(t, err)
		want := map[string]lcfs.Ino{"kept": old["kept"], "saved": old["saved.new"]}
		must(t, other.Rename(bg, root, "saved.new", root, "saved", 0))
		must(t, other.Unlink(bg, root, "removed"))
		must(t, m.Unlink(bg, root, "again"))
		want["again"] = m.create(t, root, "again", meta.TypeDir|0o755)
		for part := range slices.Chunk(list, 2) {
			attrs, err := m.Present(bg, root, part)
			must(t, err)
			for i, e := range part {
				if attrs[i].Ino != want[e.Name] {
					t.Errorf("alone %v: %s stands for %d, not %d", alone, e.Name, attrs[i].Ino, want[e.Name])
				}
				if (attrs[i].Trust > 0) != (alone && want[e.Name] != 0) {
					t.Errorf("alone %v: %s may be believed for %v", alone, e.Name, attrs[i].Trust)
				}
			}
		}
		gone, err := m.Present(bg, root, []metadata.Entry{{Name: "never"}})
		must(t, err)
		if gone[0].Ino != 0 {
			t.Errorf("a name that never was stands for %d", gone[0].Ino)
		}
	}
}

// TestPresentDamaged has the masters lose one inode: the names beside it are listed as before.
func TestPresentDamaged(t *testing.T) { harness.RunInVirtualTime(t, testPresentDamaged) }

func testPresentDamaged(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	lost := m.create(t, root, "lost", meta.TypeFile|0o644)
	m.create(t, root, "beside", meta.TypeFile|0o644)
	list, _, err := m.List(bg, root)
	must(t, err)
	asked := 0
	w.Answer = func(_ *wire.Get, rows *wire.Rows) {
		asked++
		rows.Inodes = slices.DeleteFunc(rows.Inodes, func(b []byte) bool {
			n, err := meta.ParseInode(b)
			return err == nil && n.Ino == lost
		})
	}
	attrs, err := m.Present(bg, root, list)
	must(t, err)
	_, err = m.Lookup(bg, root, "lost")
	wantKind(t, "look up what has no inode", err, lcfs.Corrupt)
	if asked > 20 {
		t.Errorf("the masters were asked %d times", asked)
	}
	for i, e := range list {
		if a := attrs[i]; a.Ino != e.Ino || (a.Mode == 0) != (e.Ino == lost) {
			t.Errorf("%s: inode %d with mode %o", e.Name, a.Ino, a.Mode)
		}
	}
}
