package master

import (
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestPast reads a directory as a snapshot has it, once thousands of names have been made there
// since, and the old ones are gone.
func TestPast(t *testing.T) { inVirtualTime(t, testPast) }

func testPast(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	first := lcfs.Ino(f.must(&wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: 8192}}}).First)
	root, _ := f.inode(lcfs.RootIno)
	add := func(names, from int) *meta.Commit {
		root.V++
		c := &meta.Commit{Inodes: []meta.Inode{root}}
		for i := range names {
			n := meta.Inode{Ino: first + lcfs.Ino(from+i), FID: lcfs.NewFID(), Mode: meta.TypeFile, V: 1,
				Auth: []byte("a")}
			c.Inodes = append(c.Inodes, n)
			c.Dentries = append(c.Dentries, meta.Dentry{Parent: root.Ino, Name: []byte(n.FID.String()), Ino: n.Ino,
				FID: n.FID, Type: meta.TypeFile >> 12, Tag: []byte("tag")})
		}
		f.must(commit(c))
		return c
	}
	old := add(10, 0)
	l := m.leading.Load()
	if _, err := l.settle(&state.TakeSnapshot{Name: "one"}); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		add(500, 10+500*i)
	}
	root.V++
	gone := &meta.Commit{Inodes: []meta.Inode{root}, Removed: old.Dentries}
	for _, n := range old.Inodes[1:] {
		n.V++
		gone.Inodes = append(gone.Inodes, n)
	}
	f.must(commit(gone))
	var number uint64
	l.term.View(func(v *state.View) { number = v.Snapshots()[0].Number })
	for _, limit := range []uint32{0, 3, 10} {
		var got []string
		list := &wire.List{Ino: uint64(root.Ino), Limit: limit, Inodes: true}
		for more := true; more; {
			rows := f.get(&wire.Get{Snapshot: number, List: list})
			for _, row := range rows.Dentries {
				d, err := meta.ParseDentry(row)
				if err != nil {
					t.Fatal(err)
				}
				got, list.After = append(got, string(d.Name)), d.Name
			}
			if more = rows.More; more && len(rows.Dentries) == 0 {
				t.Fatal("an answer without names, and others follow: nobody can go on")
			}
			if len(rows.Inodes) != 1+len(rows.Dentries) {
				t.Errorf("%d records with %d names", len(rows.Inodes), len(rows.Dentries))
			}
		}
		if len(got) != len(old.Dentries) {
			t.Errorf("limit %d: the snapshot has %d names, want %d", limit, len(got), len(old.Dentries))
		}
	}
}
