package merkle

import (
	"math/bits"

	"lukechampine.com/blake3/guts"
)

// smallHasher is BLAKE3 for a leaf that grows by a few KiB between two sums, as it does with synced
// writes. It compresses each BLAKE3 chunk (1 KiB) once, by itself. blake3.Hasher compresses its
// buffer of 16 KiB anew for each sum, and uses 512-bit instructions for that, after which some
// Intel processors run all code slower for a while.
type smallHasher struct {
	// chaining values of complete subtrees, by height: one for each bit that is set in chunks. A
	// leaf has up to 64 chunks before its last.
	subtrees [7][8]uint32
	chunks   uint64
	last     [guts.ChunkSize]byte // compressed only when more bytes follow: it may be the root
	fill     int
}

func (h *smallHasher) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		if h.fill == len(h.last) {
			h.push(guts.ChainingValue(guts.CompressSlice(h.last[:], &guts.IV, h.chunks, 0)))
		}
		k := copy(h.last[h.fill:], p)
		h.fill, p = h.fill+k, p[k:]
	}
	return n, nil
}

// push adds the chaining value of the last chunk.
func (h *smallHasher) push(cv [8]uint32) {
	height := 0
	for ; h.chunks>>height&1 == 1; height++ {
		cv = guts.ChainingValue(guts.ParentNode(h.subtrees[height], cv, &guts.IV, 0))
	}
	h.subtrees[height], h.chunks, h.fill = cv, h.chunks+1, 0
}

func (h *smallHasher) Sum(b []byte) []byte {
	node := guts.CompressSlice(h.last[:h.fill], &guts.IV, h.chunks, 0)
	for left := h.chunks; left != 0; left &= left - 1 {
		node = guts.ParentNode(h.subtrees[bits.TrailingZeros64(left)], guts.ChainingValue(node), &guts.IV, 0)
	}
	node.Flags |= guts.FlagRoot
	out := guts.WordsToBytes(guts.CompressNode(node))
	return append(b, out[:32]...)
}

func (h *smallHasher) Reset() { h.chunks, h.fill = 0, 0 }
