package metadata

import (
	"testing"

	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/meta"
)

// After a takeover, operations in a full project must still wait for the room of a removed file.
func TestInheritKernelHold(t *testing.T) {
	process := func(shared *handover.Memory) *DB {
		return &DB{cache: &cache{opens: opens{}}, journal: &journal{shared: shared}}
	}
	memory := handovertest.New(t)
	HoldForKernel(&Tx{v: process(memory.Memory)}, &Node{Rec: meta.Inode{Ino: 7, Mode: meta.TypeFile, Quota: 3}})
	next := process(memory.Heir(t).Memory)
	next.inheritKernelHolds()
	if h := next.opens.kernelHold(7); h == nil || !h.file || h.project != 3 {
		t.Errorf("the next process has %+v", h)
	}
}
