package fields

import (
	"encoding/binary"
	"math"
)

// Reader reads fields from the front of a byte string. It fails at the first incomplete field; that
// field and all later ones read as zero. Returned byte strings share the input's memory.
type Reader struct {
	b      []byte
	failed bool
}

// Read returns a Reader of b.
func Read(b []byte) Reader { return Reader{b: b} }

// Fail makes the Reader fail. Call it for a field with an invalid value.
func (r *Reader) Fail() { r.failed = true }

// Failed reports whether a field was incomplete or invalid.
func (r *Reader) Failed() bool { return r.failed }

// Done reports whether all fields were good, and no bytes remain.
func (r *Reader) Done() bool { return !r.failed && len(r.b) == 0 }

// Rest returns the unread bytes.
func (r *Reader) Rest() []byte { return r.b }

// Take returns the next n bytes, or nil if there are fewer.
func (r *Reader) Take(n int) []byte {
	if r.failed || n < 0 || n > len(r.b) {
		r.failed = true
		return nil
	}
	p := r.b[:n:n]
	r.b = r.b[n:]
	return p
}

// Fixed fills dst.
func (r *Reader) Fixed(dst []byte) { copy(dst, r.Take(len(dst))) }

// U8 reads one byte.
func (r *Reader) U8() uint8 {
	if p := r.Take(1); p != nil {
		return p[0]
	}
	return 0
}

// U16 reads an integer of two bytes.
func (r *Reader) U16() uint16 {
	if p := r.Take(2); p != nil {
		return binary.BigEndian.Uint16(p)
	}
	return 0
}

// U32 reads an integer of four bytes.
func (r *Reader) U32() uint32 {
	if p := r.Take(4); p != nil {
		return binary.BigEndian.Uint32(p)
	}
	return 0
}

// U64 reads an integer of eight bytes.
func (r *Reader) U64() uint64 {
	if p := r.Take(8); p != nil {
		return binary.BigEndian.Uint64(p)
	}
	return 0
}

// Bytes reads a byte string as AppendBytes writes it.
func (r *Reader) Bytes() []byte { return r.Take(int(r.U16())) }

// Count reads the number, in four bytes, of the elements that follow. It fails if that many
// elements of size bytes do not fit into the rest, so a caller never allocates more than the record
// justifies.
func (r *Reader) Count(size int) int {
	n := r.U32()
	if uint64(n)*uint64(size) > uint64(len(r.b)) {
		r.failed = true
	}
	if r.failed {
		return 0
	}
	return int(n)
}

// AppendBytes appends a byte string behind its length, a u16. It panics if the length does not fit;
// callers have much lower limits.
func AppendBytes[S ~string | ~[]byte](dst []byte, s S) []byte {
	if len(s) > math.MaxUint16 {
		panic("fields: byte string too long")
	}
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}
