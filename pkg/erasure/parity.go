package erasure

import (
	"crypto/subtle"
	"encoding/binary"

	"lcfs/pkg/lcfs"
)

// Encode computes a piece of the parity shard s. data has the piece at the same offset of each
// data shard. A piece that is shorter than dst counts as filled up with zeros. dst must overlap no
// piece.
func (c Code) Encode(s Shard, dst []byte, data [][]byte) {
	clear(dst)
	for i := int(c.Data) - 1; i >= 0; i-- {
		xorInto(dst, data[i])
		if s > Shard(c.Data)+1 && i > 0 { // Q, by Horner's rule
			doubleBytes(dst)
		}
	}
}

// Decode computes a piece of the data shard s. pieces has one element for each shard: the piece at
// the same offset, or nil if it is missing. The piece of s is ignored. A short or empty piece of a
// data shard counts as filled up with zeros; a parity piece must be as long as dst. If one parity
// shard is enough, Decode uses the first that is present. dst must overlap no piece.
//
// Decode verifies nothing. Kind Unavailable: too many pieces are missing.
func (c Code) Decode(s Shard, dst []byte, pieces [][]byte) error {
	var data [MaxData][]byte
	want, other, missing := int(s)-1, 0, 0
	for i := range int(c.Data) {
		if i != want && pieces[i] == nil {
			other, missing = i, missing+1
		} else if i != want {
			data[i] = pieces[i]
		}
	}
	p, q := pieces[c.Data], []byte(nil)
	if c.Parity > 1 {
		q = pieces[c.Data+1]
	}
	// rest returns the share of the missing data shards in a parity shard.
	rest := func(dst []byte, shard Shard, parity []byte) []byte {
		c.Encode(shard, dst, data[:])
		xorInto(dst, parity[:len(dst)])
		return dst
	}
	first := Shard(c.Data) + 1
	switch {
	case missing == 0 && p != nil:
		rest(dst, first, p)
	case missing == 0 && q != nil:
		scaleBytes(rest(dst, first+1, q), gfInverse(1<<want))
	case missing == 1 && p != nil && q != nil:
		// With x wanted and y missing: P' = x ⊕ y and Q' = a·x ⊕ b·y, so Q' ⊕ b·P' = (a ⊕ b)·x.
		sum := rest(make([]byte, len(dst)), first, p)
		scaleBytes(sum, 1<<other)
		xorInto(rest(dst, first+1, q), sum)
		scaleBytes(dst, gfInverse(1<<want^1<<other))
	default:
		return lcfs.Errorf("decode", lcfs.Unavailable, "fewer than %d shards can be read", c.Data)
	}
	return nil
}

func xorInto(dst, src []byte) { subtle.XORBytes(dst, dst, src[:min(len(src), len(dst))]) }

// doubleBytes multiplies each byte by 2, eight bytes at a time.
func doubleBytes(b []byte) {
	for ; len(b) >= 32; b = b[32:] {
		doubleWord(b[0:8])
		doubleWord(b[8:16])
		doubleWord(b[16:24])
		doubleWord(b[24:32])
	}
	for i := range b {
		b[i] = gfMultiply(b[i], 2)
	}
}

func doubleWord(b []byte) {
	const high = 0x8080808080808080
	v := binary.LittleEndian.Uint64(b)
	binary.LittleEndian.PutUint64(b, (v&^high)<<1^(v&high)>>7*0x1d)
}

// scaleBytes multiplies each byte by a factor.
func scaleBytes(b []byte, by byte) {
	if by == 1 {
		return
	}
	var table [256]byte
	for i := range table {
		table[i] = gfMultiply(byte(i), by)
	}
	for ; len(b) >= 4; b = b[4:] {
		b[0], b[1], b[2], b[3] = table[b[0]], table[b[1]], table[b[2]], table[b[3]]
	}
	for i, v := range b {
		b[i] = table[v]
	}
}

func gfMultiply(a, b byte) (product byte) {
	for ; b != 0; b >>= 1 {
		product ^= a * (b & 1)
		a = a<<1 ^ a>>7*0x1d
	}
	return product
}

// gfInverse returns 1/a; a is not 0.
func gfInverse(a byte) byte {
	b := byte(1)
	for gfMultiply(a, b) != 1 {
		b++
	}
	return b
}
