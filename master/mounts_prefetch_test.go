package master

import (
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestPrefetchLeavesVolumeLease sends each kind of prefetch while another mount has the lease on
// the volume. Some of them name no directory. A read without a lease leaves that lease, too.
func TestPrefetchLeavesVolumeLease(t *testing.T) { inVirtualTime(t, testPrefetchLeavesVolumeLease) }

func testPrefetchLeavesVolumeLease(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	holder, far := newMount(t, m), newMount(t, m)
	holder.connect(&wire.Hello{Leases: true})
	for holder.awaitUnasked().GetGrant().GetNumber() == 0 {
	}
	holder.format()
	far.connect(&wire.Hello{Leases: true})
	for _, g := range []*wire.Get{{Windows: []*wire.WindowRef{{Ino: 7}}}, {Inodes: []uint64{7}},
		{Inodes: []uint64{1}}} {
		g.IfFree = true
		far.say(&wire.Up{Body: &wire.Up_Get{Get: g}})
		if d := far.next(); d.Kind != uint32(lcfs.Busy) {
			t.Errorf("%v: %v", g, d)
		}
	}
	for _, g := range []*wire.Get{{List: &wire.List{Ino: 1, Tree: true}}, {Upgrade: []uint64{0, 1}},
		{Unused: []uint64{0, 1}}} {
		g.IfFree = true
		if rows := far.get(g); len(rows.Tree)+len(rows.Inodes) > 0 {
			t.Errorf("%v: %v", g, rows)
		}
	}
	if rows := far.get(&wire.Get{Inodes: []uint64{1}, Xattrs: []uint64{1}, NoLease: true}); len(rows.Inodes) != 1 {
		t.Errorf("a read without a lease gets %v", rows)
	}
	holder.inode(lcfs.RootIno) // the answer comes behind any recall
	for len(holder.unasked) > 0 {
		if d := holder.awaitUnasked(); d.GetRecall() != nil {
			t.Fatalf("a prefetch has caused %v", d)
		}
	}
	far.say(&wire.Up{Body: &wire.Up_Get{Get: &wire.Get{Inodes: []uint64{1}}}})
	for holder.awaitUnasked().GetRecall() == nil { // a program's request still causes one
	}
}
