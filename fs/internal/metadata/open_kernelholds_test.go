package metadata

import (
	"testing"

	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// After a takeover, operations in a full project must still wait for the room of a removed file.
func TestInheritKernelHold(t *testing.T) {
	process := func(shared *handover.Memory) *DB {
		return &DB{cache: &cache{opens: openInodes{}}, journal: &journal{shared: shared},
			kernelHolds: shares.NewPool(2)}
	}
	memory := handovertest.New(t)
	(&Tx{v: process(memory.Memory)}).HoldForKernel(&Node{Rec: meta.Inode{Ino: 7, Mode: meta.TypeFile, Quota: 3}}, 5)
	next := process(memory.Heir(t).Memory)
	next.inheritKernelHolds()
	if h := next.opens.kernelHold(7); h == nil || !h.file || h.Party != (shares.Party{Project: 3, User: 5}) ||
		next.kernelHolds.Held(h.Party) != 1 {
		t.Errorf("the next process has %+v", h)
	}
}

// A user with a full share of the holds gets no more of them, but another user does.
func TestSharesOfKernelHolds(t *testing.T) {
	v := &DB{cache: &cache{opens: openInodes{}}, journal: &journal{}, kernelHolds: shares.NewPool(4)}
	for i, c := range []struct {
		user shares.User
		held bool
	}{{1, true}, {1, true}, {1, false}, {2, true}} {
		ino := lcfs.Ino(7 + i)
		(&Tx{v: v}).HoldForKernel(&Node{Rec: meta.Inode{Ino: ino, Mode: meta.TypeFile}}, c.user)
		if held := v.opens[ino] != nil; held != c.held {
			t.Errorf("inode %d is held: %v", ino, held)
		}
	}
}
