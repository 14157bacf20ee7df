package store

import (
	"encoding/binary"

	"lukechampine.com/blake3"

	"lcfs/pkg/erasure"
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
	shardMagic     = "LCFSSHRD"
	leavesVersion  = 1
	sumSize        = 16
	leavesHeadSize = 8 + 4 + 4 + 8 + 32 + lcfs.ChunkHeaderSize + sumSize
	shardHeadSize  = leavesHeadSize + 4 + 32*erasure.MaxParity
)

// leavesHead is the fixed part of a .leaves or .shardleaves file. If the state is Good, the chunk's
// leaves follow, 32 bytes each, and then the own leaves of a parity shard.
type leavesHead struct {
	Tree   merkle.Algo
	State  State
	Length uint32 // of the chunk; 0 unless Good
	Epoch  lcfs.Epoch
	Root   lcfs.Hash // zero unless Good
	Header [lcfs.ChunkHeaderSize]byte
	Part   Part
}

func (h *leavesHead) appendTo(b []byte) []byte {
	start, magic := len(b), leavesMagic
	if h.Part.isShard() {
		magic = shardMagic
	}
	b = append(b, magic...)
	b = append(b, leavesVersion, byte(h.Tree), byte(h.State), 0)
	b = binary.BigEndian.AppendUint32(b, h.Length)
	b = binary.BigEndian.AppendUint64(b, uint64(h.Epoch))
	b = append(append(b, h.Root[:]...), h.Header[:]...)
	if p := &h.Part; p.isShard() {
		b = appendLeaves(append(b, p.Code.Data, p.Code.Parity, byte(p.Shard), 0), p.Roots[:])
	}
	sum := blake3.Sum256(b[start:])
	return append(b, sum[:sumSize]...)
}

// headSize returns the length of the head with which b begins.
func headSize(b []byte) int {
	if len(b) >= len(shardMagic) && string(b[:len(shardMagic)]) == shardMagic {
		return shardHeadSize
	}
	return leavesHeadSize
}

// parseLeavesHead reads the fixed part. Kinds Corrupt, VersionMismatch.
func parseLeavesHead(b []byte) (h leavesHead, err error) {
	const op = "read leaves"
	size := headSize(b)
	if len(b) < size || size == leavesHeadSize && string(b[:8]) != leavesMagic {
		return h, lcfs.Errorf(op, lcfs.Corrupt, "%d bytes are no leaves", len(b))
	}
	if b[8] != leavesVersion {
		return h, lcfs.Errorf(op, lcfs.VersionMismatch, "format %d, this lcfs knows %d", b[8], leavesVersion)
	}
	if sum := blake3.Sum256(b[:size-sumSize]); string(sum[:sumSize]) != string(b[size-sumSize:size]) {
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
	if size == leavesHeadSize {
		return h, nil
	}
	b = b[leavesHeadSize-sumSize:]
	p := &h.Part
	p.Code, p.Shard = erasure.Code{Data: b[0], Parity: b[1]}, erasure.Shard(b[2])
	for i := range p.Roots {
		p.Roots[i] = lcfs.Hash(b[4+32*i:])
	}
	if h.State != Good || !p.isShardOf(h.Length) {
		return h, lcfs.Errorf(op, lcfs.Corrupt, "shard %d of %s over %d bytes", p.Shard, p.Code, h.Length)
	}
	return h, nil
}

// parseLeaves parses the whole .leaves or .shardleaves file of a Good replica, and checks the
// leaves against the roots. The own leaves of a parity shard follow those of the chunk.
func parseLeaves(b []byte) (h leavesHead, leaves []lcfs.Hash, err error) {
	if h, err = parseLeavesHead(b); err != nil {
		return h, nil, err
	}
	b = b[headSize(b):]
	committed, own := merkle.LeafCount(int64(h.Length)), int64(0)
	if h.Part.isParity() {
		own = int64(h.Part.Code.Span(h.Length) / lcfs.LeafSize)
	}
	if h.State != Good || int64(len(b)) != 32*(committed+own) {
		return h, nil, lcfs.Errorf("read leaves", lcfs.Corrupt, "%d bytes of leaves over %d bytes", len(b), h.Length)
	}
	leaves = make([]lcfs.Hash, len(b)/32)
	for i := range leaves {
		leaves[i] = lcfs.Hash(b[32*i:])
	}
	if merkle.RootOf(h.Tree, leaves[:committed]) != h.Root ||
		own > 0 && merkle.RootOf(h.Tree, leaves[committed:]) != h.Part.parityRoot() {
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
