package master

import (
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// moveTop returns the command that renames the top of a project from the root into a directory.
func (f projectMount) moveTop(top, into lcfs.Ino) *wire.Command {
	f.t.Helper()
	c := &meta.Commit{}
	for _, ino := range []lcfs.Ino{top, into, lcfs.RootIno} {
		f.get(&wire.Get{Inodes: []uint64{uint64(ino)}, Alone: true})
		n, _ := f.inode(ino)
		n.V++
		c.Inodes = append(c.Inodes, n)
	}
	n := &c.Inodes[0]
	n.Parent, n.ParentFID, n.Quota = into, c.Inodes[1].FID, meta.Crossing
	name := meta.Dentry{Parent: lcfs.RootIno, Name: n.FID[:], Ino: top, FID: n.FID, Type: meta.TypeDir >> 12,
		Tag: []byte("t")}
	c.Removed = []meta.Dentry{name}
	name.Parent = into
	c.Dentries = []meta.Dentry{name}
	return commit(c)
}

// TestMoveNeedsRight moves a project into another one: without the right, with a reservation in the
// way, and at last with success.
func TestMoveNeedsRight(t *testing.T) { inVirtualTime(t, testMoveNeedsRight) }

func testMoveNeedsRight(t *testing.T) {
	m, k, owner := startWithVolume(t)
	member, _ := inviteMember(t, m, k, owner)
	boss, guest := newProjectMount(t, m, owner), newProjectMount(t, m, member)
	moved, top := boss.project(lcfs.RootIno, 10)
	_, into := boss.project(lcfs.RootIno, 2)
	if d := guest.do(boss.moveTop(top, into)); d.Kind != uint32(lcfs.NotPermitted) {
		t.Errorf("without the right: %v", d)
	}
	guest.must(reserveFiles(moved, 0, 1))
	if d := boss.do(boss.moveTop(top, into)); d.Kind != uint32(lcfs.Busy) {
		t.Errorf("with a reservation that does not fit: %v", d)
	}
	boss.must(reserveFiles(moved, 0, 0)) // its answer follows the recall
	guest.wantRecalled(moved)
	guest.must(reserveFiles(moved, 0, 0))
	boss.must(boss.moveTop(top, into))
}
