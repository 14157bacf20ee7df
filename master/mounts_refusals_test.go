package master

import (
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestRefusals sends the change of an inode that does not exist, and then a commit that follows one
// which the leader has kept out of the log.
func TestRefusals(t *testing.T) { inVirtualTime(t, testRefusals) }

func testRefusals(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	ino := f.newRange()
	harness.Await(t, "the cluster version that leaves freed inodes out", func() bool {
		d := f.do(commit(&meta.Commit{Inodes: []meta.Inode{{Ino: ino, V: 2, Auth: []byte("auth")}}}))
		return d.Kind == 0 && slices.Equal(d.GetResult().Freed, []uint64{uint64(ino)})
	})

	f.deaf = true // acknowledges no further result
	applied := f.seq
	if d := f.do(&wire.Command{Body: &wire.Command_Commit{Commit: []byte{1, 2, 3}}}); d.Kind == 0 {
		t.Fatal("the masters have accepted a malformed commit")
	}
	root, _ := f.inode(lcfs.RootIno)
	follow := func(seq uint64) lcfs.Kind {
		c := commit(create(root, ino+1, "name"))
		c.After = seq
		return lcfs.Kind(f.do(c).Kind)
	}
	if kind := follow(f.seq); kind != lcfs.Conflict {
		t.Errorf("a commit behind a refused one gets %q", kind)
	}
	if kind := follow(applied); kind != 0 {
		t.Errorf("a commit behind an applied one gets %q", kind)
	}
}
