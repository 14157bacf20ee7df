package fusefs

import (
	"reflect"
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

func topWithACL(list string, read uint64) *topState {
	return newTopState(ops.Attr{Inode: meta.Inode{Ino: 1, Mode: meta.TypeDir | 0o750, UID: 7}},
		map[string][]byte{accessACL: []byte(list), "user.name": nil}, read)
}

func TestInheritTop(t *testing.T) {
	memory, free := handovertest.New(t), uint64(5)
	before := &cutOff{shared: memory.Memory,
		space: &wire.StatFSReply{Capacity: 4, Free: 3, Available: 2, Inodes: 1, FreeInodes: &free}}
	before.keepTop(topWithACL("list", 0), new(conn))
	before.assumeState()

	after := &cutOff{shared: memory.Heir(t).Memory}
	after.inherit()
	if !reflect.DeepEqual(after.top, before.top) || !reflect.DeepEqual(after.space, before.space) {
		t.Errorf("the next process has %+v and %v", after.top, after.space)
	}
	if after.assumed != before.top.rights {
		t.Error("the next process does not know that the kernel has assumed rights")
	}
}

// TestRecheckOfRights wants a recheck only if the kernel has got rights that prove outdated.
func TestRecheckOfRights(t *testing.T) {
	c, kernel := new(cutOff), new(conn)
	want := func(when string, recheck bool) {
		t.Helper()
		if (c.recheck != nil) != recheck || kernel.uncached.Load() != recheck {
			t.Fatalf("%s, the recheck is %v", when, c.recheck)
		}
	}
	c.keepTop(topWithACL("first", 1), kernel)
	c.keepTop(topWithACL("second", 2), kernel)
	want("without an outage", false)

	c.assumeState()
	c.keepTop(topWithACL("second", 4), kernel)
	want("with the same rights", false)

	c.update(true, kernel)
	c.assumeState()
	c.keepTop(topWithACL("second", 5), kernel) // a read from before the outage confirms nothing
	c.update(false, kernel)
	c.keepTop(topWithACL("first", 3), kernel)
	want("after an overtaken read", false)
	c.keepTop(topWithACL("third", 6), kernel)
	want("with other rights", true)

	for range recheckSeconds {
		c.update(true, kernel)
		c.update(false, kernel)
	}
	want("in its last second", true)
	c.update(false, kernel)
	want("after its time", false)
}
