package fs

import (
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// TestLackingByNumber asks the masters for each kind of row of a project that a snapshot lacks, as
// a mount of any release does. They refuse, and the session goes on.
func TestLackingByNumber(t *testing.T) { memnet.Run(t, testLackingByNumber) }

func testLackingByNumber(t *testing.T) {
	v := openVolume(t, newConfig(t))
	defer func() { must(t, v.Close(bg)) }()
	_, err := v.CreateProject(bg, lcfs.RootIno, "p", 0o755, Caller{}, ProjectChange{Snapshots: new(bool)})
	must(t, err)
	dir, err := v.ops.Lookup(bg, lcfs.RootIno, "p")
	must(t, err)
	file, err := v.ops.Create(bg, dir.Ino, "f", meta.TypeFile|0o644, 0, Caller{})
	must(t, err)
	takeSnapshot(t, v, "s")
	s, err := v.Snapshot(bg, "s")
	must(t, err)
	session, top, ino := v.db.Session(), uint64(dir.Ino), uint64(file.Ino)
	for _, g := range []*wire.Get{
		{Inodes: []uint64{top, ino}}, {Xattrs: []uint64{ino}}, {List: &wire.List{Ino: top}},
		{Names: []*wire.Name{{Parent: top, Name: []byte("x")}}},
		{Windows: []*wire.WindowRef{{Ino: ino}}}, {WindowLists: []*wire.WindowRef{{Ino: ino}}},
	} {
		g.Snapshot = s.Number
		if rows, err := v.session.Get(bg, g); lcfs.KindOf(err) != lcfs.AccessDenied {
			t.Errorf("%v gives %v, %v", g, rows, err)
		}
	}
	if a, err := s.Lookup(bg, lcfs.RootIno, "p"); err != nil || a.Ino != dir.Ino || v.db.Session() != session {
		t.Errorf("the top directory is %d, %v, or the session has ended", a.Ino, err)
	}
}
