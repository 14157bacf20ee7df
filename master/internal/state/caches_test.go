package state

import (
	"slices"
	"testing"

	"lcfs/master/internal/consensus"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestChangedWindows asks which windows of a file were changed after one of its versions.
func TestChangedWindows(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	for _, e := range createEntries(t, index, 1, 1) {
		m.Apply([]consensus.Entry{e})
		index = e.Index
	}
	n, seq := inodeOf(RangeUnit, meta.TypeFile), uint64(4)
	n.V = 1
	commit := func(windows ...uint32) {
		t.Helper()
		n.V++
		seq++
		index++
		c := &meta.Commit{Inodes: []meta.Inode{n}}
		for _, i := range windows {
			c.Windows = append(c.Windows, meta.Window{Ino: n.Ino, Index: i, V: n.V, Auth: []byte("w")})
		}
		r := applyTo(t, m, index, 1, &SessionCommand{SID: sidOf("A"), Seq: seq, Acked: seq - 1,
			Body: &Commit{Rows: c.Append(nil)}})
		if r.Kind != 0 {
			t.Fatal(r.Err())
		}
	}
	commit(1, 2, 3, 4) // makes version 2
	commit(7)
	commit()
	commit(3, 9)
	ask := func(v uint64, from uint32) (list []uint32) {
		m.View(func(view *View) {
			for _, w := range view.Windows(n.Ino, v, from) {
				list = append(list, w.Index)
			}
		})
		return list
	}
	for _, c := range []struct {
		v    uint64
		from uint32
		want []uint32
	}{{1, 1, []uint32{1, 2, 3, 4, 7, 9}}, {2, 1, []uint32{3, 7, 9}}, {2, 4, []uint32{7, 9}}, {4, 1, []uint32{3, 9}},
		{5, 1, nil}} {
		if got := ask(c.v, c.from); !slices.Equal(got, c.want) {
			t.Errorf("after version %d from window %d: %v, want %v", c.v, c.from, got, c.want)
		}
	}
	for range 3 * maxRecent / 2000 { // it forgets, and what it has does not grow
		commit(slices.Repeat([]uint32{8}, 2000)...)
	}
	if got := ask(1, 1); !slices.Equal(got, []uint32{8}) {
		t.Errorf("later: %v", got)
	}
	if n := len(m.recent.files[0][n.Ino]) + len(m.recent.files[1][n.Ino]); n > 2*maxRecent+2*lcfs.MaxCommandRows {
		t.Errorf("%d changes are remembered", n)
	}
}

func TestChangesInDirectory(t *testing.T) {
	const dir, file, other = 5, 6, 7
	m := &Machine{recentDirs: newRecentDirs(10)}
	v := &View{&reader{m: m}}
	name := func(text string) []meta.Dentry { return []meta.Dentry{{Parent: dir, Name: []byte(text), Ino: file}} }
	rename := func(index uint64, from, to string) {
		m.recentDirs.recordCommit(index, &meta.Commit{Removed: name(from), Dentries: name(to), Inodes: []meta.Inode{
			{Ino: dir, Mode: meta.TypeDir, V: index}, {Ino: file, Mode: meta.TypeFile, Parent: other, V: index}}})
	}
	rename(11, "a", "b")
	rename(12, "b", "c")
	rename(13, "c", "d")
	isOnly := func(rows [][]byte, text string) bool {
		return len(rows) == 1 && slices.Equal(rows[0], name(text)[0].Append(nil))
	}
	if removed, added := v.ChangedNames(dir, 11, 4); !isOnly(removed, "b") || !isOnly(added, "d") {
		t.Errorf("%d names are removed, and %d added", len(removed), len(added))
	}
	if removed, added := v.ChangedNames(dir, 11, 3); len(removed)+len(added) > 0 {
		t.Error("the limit does not count")
	}
	expect := func(index uint64, isKnown bool, want ...lcfs.Ino) {
		t.Helper()
		if got, ok := v.ChangedUnderLease(other, index); ok != isKnown || !slices.Equal(got, want) {
			t.Errorf("after index %d: %v, %v", index, got, ok)
		}
	}
	expect(9, false)
	expect(10, true, file)
	expect(13, true)
	for index := range uint64(maxRecent) { // each has four rows
		rename(14+index, "x", "y")
	}
	expect(13, false)
	expect(maxRecent, true, file)
}
