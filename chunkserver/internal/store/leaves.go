package store

import (
	"encoding/binary"

	"lukechampine.com/blake3"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
)

// State is the state of a replica.
type State = meta.HeldState

// The states.
const (
	Writing = meta.HeldWriting
	Good    = meta.HeldGood
	Frozen  = meta.HeldFrozen
)

const (
	leavesMagic    = "LCFSLEAF"
	leavesVersion  = 1
	leavesHeadSize = 8 + 4 + 4 + 8 + 32 + lcfs.ChunkHeaderSize + 16
)

// leavesHead is the fixed part of a .leaves file. If the state is Good, the leaves follow, 32 bytes
// each.
type leavesHead struct {
	Tree   merkle.Algo
	State  State
	Length uint32 // 0 unless Good
	Epoch  lcfs.Epoch
	Root   lcfs.Hash // zero unless Good
	Header [lcfs.ChunkHeaderSize]byte
}

func (h *leavesHead) append(b []byte) []byte {
	start := len(b)
	b = append(b, leavesMagic...)
	b = append(b, leavesVersion, byte(h.Tree), byte(h.State), 0)
	b = binary.BigEndian.AppendUint32(b, h.Length)
	b = binary.BigEndian.AppendUint64(b, uint64(h.Epoch))
	b = append(append(b, h.Root[:]...), h.Header[:]...)
	sum := blake3.Sum256(b[start:])
	return append(b, sum[:16]...)
}

// parseLeavesHead reads the fixed part. Kinds Corrupt, VersionMismatch.
func parseLeavesHead(b []byte) (h leavesHead, err error) {
	const op = "read leaves"
	if len(b) < leavesHeadSize || string(b[:8]) != leavesMagic {
		return h, lcfs.Errorf(op, lcfs.Corrupt, "%d bytes are no leaves", len(b))
	}
	if b[8] != leavesVersion {
		return h, lcfs.Errorf(op, lcfs.VersionMismatch, "format %d, this lcfs knows %d", b[8], leavesVersion)
	}
	if sum := blake3.Sum256(b[:leavesHeadSize-16]); string(sum[:16]) != string(b[leavesHeadSize-16:leavesHeadSize]) {
		return h, lcfs.Errorf(op, lcfs.Corrupt, "wrong checksum")
	}
	h.Tree, h.State = merkle.Algo(b[9]), State(b[10])
	h.Length = binary.BigEndian.Uint32(b[12:])
	h.Epoch = lcfs.Epoch(binary.BigEndian.Uint64(b[16:]))
	copy(h.Root[:], b[24:])
	copy(h.Header[:], b[56:])
	if !h.Tree.Valid() || h.State != Writing && h.State != Good || h.Length > lcfs.MaxChunkSize {
		return h, lcfs.Errorf(op, lcfs.Corrupt, "tree %d, state %d, length %d", h.Tree, h.State, h.Length)
	}
	return h, nil
}

// parseLeaves parses the whole .leaves file of a Good replica, and checks the leaves against the
// root.
func parseLeaves(b []byte) (h leavesHead, leaves []lcfs.Hash, err error) {
	if h, err = parseLeavesHead(b); err != nil {
		return h, nil, err
	}
	b = b[leavesHeadSize:]
	if h.State != Good || int64(len(b)) != 32*merkle.LeafCount(int64(h.Length)) {
		return h, nil, lcfs.Errorf("read leaves", lcfs.Corrupt, "%d bytes of leaves over %d bytes", len(b), h.Length)
	}
	leaves = make([]lcfs.Hash, len(b)/32)
	for i := range leaves {
		leaves[i] = lcfs.Hash(b[32*i:])
	}
	if merkle.RootOf(h.Tree, leaves) != h.Root {
		return h, nil, lcfs.Errorf("read leaves", lcfs.Corrupt, "the leaves do not match the root")
	}
	return h, leaves, nil
}

func appendLeaves(b []byte, leaves []lcfs.Hash) []byte {
	for i := range leaves {
		b = append(b, leaves[i][:]...)
	}
	return b
}
