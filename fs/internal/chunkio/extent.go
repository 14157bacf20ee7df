package chunkio

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// JoinExtents merges a and b into one extent if b continues a both in the file and in the chunk.
// Sequential writes are committed piece by piece; joining each piece to the extent before it leaves
// one row for each window.
func JoinExtents(a, b meta.Extent, blockSize int) (meta.Extent, bool) {
	block := uint32(blockSize)
	if a.Off+int64(a.Len) != b.Off || a.Off/lcfs.WindowSize != b.Off/lcfs.WindowSize || a.Chunk != b.Chunk ||
		a.Origin != b.Origin || a.Codec != 0 || b.Codec != 0 || a.Epoch != b.Epoch || a.Flags != b.Flags ||
		a.Skip+a.Len != a.Sealed || b.Skip != 0 || a.Sealed%block != 0 ||
		b.Block != a.Block+a.Sealed/block*(block+lcfs.BlockOverhead) ||
		uint64(a.Sealed)+uint64(b.Sealed) > lcfs.WindowSize {
		return meta.Extent{}, false
	}
	a.Len += b.Len
	a.Sealed += b.Sealed
	return a, true
}
