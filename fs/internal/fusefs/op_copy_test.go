package fusefs

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// TestBothCopyOpcodes checks both forms of the request, as a real kernel sends only one of them.
func TestBothCopyOpcodes(t *testing.T) {
	const source, target = 4096, 4097
	for _, opcode := range []uint32{47, 53} { // FUSE_COPY_FILE_RANGE and FUSE_COPY_FILE_RANGE_64
		if !isOperation(opcode) {
			t.Errorf("opcode %d gets ENOSYS", opcode)
		}
		if int(opcode) >= len(snapshotHandlers) || snapshotHandlers[opcode] == nil {
			t.Errorf("opcode %d gets EROFS if its source is in a snapshot", opcode)
		}
		in := fuse.CopyFileRangeIn{NodeIdOut: target}
		in.Opcode, in.NodeId = opcode, source
		r := &request{in: bytesOf(&in), call: &call{conn: &conn{}}}
		r.opcode = opcode
		if got := r.targetIno(); got != target {
			t.Errorf("opcode %d asks for the lost locks of inode %d, but writes to %d", opcode, got, target)
		}
	}
}
