package master

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"lcfs/master/internal/admin"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestVolumesShareOfProjects: a further volume gets four fifths of the projects that others leave.
// Its owner's key has made the others, too, which must not count.
func TestVolumesShareOfProjects(t *testing.T) { inVirtualTime(t, testVolumesShareOfProjects) }

func testVolumesShareOfProjects(t *testing.T) {
	const left, share, has = 50, 40, 2 // the volume's own project, and that of the household
	m, _ := startNew(t, testConfig(t))
	newServer(t, m, "cs-1", 1)
	first, guest := newHousehold(t, m, ""), newHousehold(t, m, "builds")
	first.useUpProjects(m, lcfs.MaxProjects-left-1, guest.ring.Slots()[0].Member())
	for range share - has {
		guest.must(createProjectCommand())
	}
	if d := guest.do(createProjectCommand()); lcfs.Kind(d.Kind) != lcfs.Limit ||
		!strings.Contains(d.String(), "the volume has 40 projects") {
		t.Errorf("a project beyond the share gets %v", d)
	}
	for range left - share {
		first.must(createProjectCommand())
	}
}

// TestReadsOfXattrsAreBounded has a changed program store more attributes than a mount would, and
// ask for them many times in one request.
func TestReadsOfXattrsAreBounded(t *testing.T) { inVirtualTime(t, testReadsOfXattrsAreBounded) }

func testReadsOfXattrsAreBounded(t *testing.T) {
	const size = 60 << 10
	const fit = state.MaxXattrBytes / size
	m, _ := startNew(t, testConfig(t))
	newServer(t, m, "cs-1", 1)
	h := newHousehold(t, m, "builds")
	store := func(from, to int) {
		for i := from; i < to; i++ {
			h.must(commit(&meta.Commit{Inodes: []meta.Inode{h.nextVersion(h.dir)},
				Xattrs: []meta.Xattr{{Ino: h.dir, Name: fmt.Append(nil, i), Value: make([]byte, size)}}}))
		}
	}
	store(0, 1)
	if got := h.get(&wire.Get{Xattrs: slices.Repeat([]uint64{uint64(h.dir)}, 2*fit)}).Xattrs; len(got) != fit {
		t.Errorf("the answer has %d attributes, want %d", len(got), fit)
	}
	store(1, fit+5)
	m.self.State.View(func(v *state.View) {
		if n := len(v.Xattrs(h.dir)); n > fit+1 {
			t.Errorf("the leader reads %d attributes, of which %d fit into an answer", n, fit)
		}
	})
}

// putDirIntoItself makes a directory without a name that is its own parent, and then names it
// there. The masters look for a cycle only if a commit changes the parent.
func (h *household) putDirIntoItself() lcfs.Ino {
	c := h.newDir(h.dir, h.projectID)
	n, name := c.Inodes[1], c.Dentries[0]
	n.Parent, n.ParentFID, name.Parent = n.Ino, n.FID, n.Ino
	create := commit(&meta.Commit{Inodes: []meta.Inode{n}})
	create.Held = []uint64{uint64(n.Ino)}
	h.must(create)
	n.V++
	h.must(commit(&meta.Commit{Inodes: []meta.Inode{n}, Dentries: []meta.Dentry{name}}))
	return n.Ino
}

// TestDirectoryInItself checks that the work of the masters and of the operator ends in spite of a
// cycle of directories.
func TestDirectoryInItself(t *testing.T) { inVirtualTime(t, testDirectoryInItself) }

func testDirectoryInItself(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	newServer(t, m, "cs-1", 1)
	newHousehold(t, m, "")
	countInodes := func() (n uint64) {
		m.self.State.View(func(v *state.View) { n = v.Counters().Inodes })
		return n
	}
	before, h, leader := countInodes(), newHousehold(t, m, "builds"), m.leading.Load()
	loop := h.putDirIntoItself()
	id, _ := h.project(loop, 10)
	h.must(setProjectCommand(&wire.SetProject{Project: id, Replicas: new(uint32(2)), NoSnapshots: new(true)}))
	mustGet(leader.settle(&state.TakeSnapshot{Name: "then"}))

	made := h.newDir(h.dir, h.projectID)
	h.must(commit(made))
	n, name, into := h.nextVersion(made.Inodes[1].Ino), made.Dentries[0], h.nextVersion(loop)
	n.Parent, n.ParentFID, name.Parent = loop, into.FID, loop
	if d := h.do(commit(&meta.Commit{Inodes: []meta.Inode{n, into, h.nextVersion(h.dir)}, Removed: made.Dentries,
		Dentries: []meta.Dentry{name}})); !strings.Contains(d.String(), "would lie in itself") {
		t.Errorf("a move into the cycle gets %v", d)
	}
	h.greet(&wire.Hello{Leases: true})
	const limit = 100
	if tree := h.get(&wire.Get{List: &wire.List{Ino: uint64(loop), Tree: true, Limit: limit}}).Tree; len(tree) < 3 ||
		len(tree) > limit {
		t.Errorf("the tree has %d listings", len(tree))
	}
	if own, all := h.list(), leader.reporter.Status().Projects; len(own) != 3 || len(all) != 3 {
		t.Errorf("the member lists the projects %v, and the operator %v", own, all)
	}
	mustGet(m.metrics.Registry.Gather())
	leader.mounts.FreeOrphans()
	if err := admin.Backup(m.self, io.Discard); err != nil {
		t.Error(err)
	}
	if _, err := destroyAsOperator(t, m, h.volume); err != nil || countInodes() > before {
		t.Errorf("after the destruction there are %d inodes, want %d: %v", countInodes(), before, err)
	}
}
