package merkle

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"slices"

	"lukechampine.com/blake3"

	"lcfs/pkg/lcfs"
)

// Algo is the hash function of a tree. Its numbers are on disk and on the wire.
type Algo uint8

// The algorithms. SHA256 is for servers without fast BLAKE3.
const (
	BLAKE3 Algo = 1 // BLAKE3 with 256 bits of output
	SHA256 Algo = 2
)

// Valid reports whether a is known. Check an Algo from a disk or a peer before using it: the
// functions of this package panic on an unknown one.
func (a Algo) Valid() bool { return a == BLAKE3 || a == SHA256 }

func (a Algo) String() string {
	switch a {
	case BLAKE3:
		return "blake3"
	case SHA256:
		return "sha256"
	}
	return fmt.Sprintf("tree hash %d", uint8(a))
}

func (a Algo) newHash() hash.Hash {
	switch a {
	case BLAKE3:
		return blake3.New(32, nil)
	case SHA256:
		return sha256.New()
	}
	panic("merkle: " + a.String())
}

func (a Algo) sum(p []byte) lcfs.Hash {
	if a == BLAKE3 {
		return blake3.Sum256(p)
	}
	return sha256.Sum256(p)
}

func (a Algo) hashPair(left, right *lcfs.Hash) lcfs.Hash {
	var b [65]byte
	b[0] = 1
	copy(b[1:], left[:])
	copy(b[33:], right[:])
	return a.sum(b[:])
}

// LeafCount returns the number of leaves over length bytes.
func LeafCount(length int64) int64 { return (length + lcfs.LeafSize - 1) / lcfs.LeafSize }

// LeafHash hashes one leaf, of at most lcfs.LeafSize bytes.
func LeafHash(a Algo, p []byte) (out lcfs.Hash) {
	h := a.newHash()
	h.Write([]byte{0})
	h.Write(p)
	h.Sum(out[:0])
	return out
}

// RootOf computes the root over leaf hashes.
func RootOf(a Algo, leaves []lcfs.Hash) lcfs.Hash {
	var s stack
	for i := range leaves {
		s.push(a, i, leaves[i])
	}
	return s.root(a, nil)
}

// stack holds the roots of the complete subtrees, the largest first: one for each bit
// set in the number of leaves.
type stack []lcfs.Hash

// push adds the leaf behind the first n.
func (s *stack) push(a Algo, n int, leaf lcfs.Hash) {
	t := *s
	for ; n&1 == 1; n >>= 1 {
		leaf = a.hashPair(&t[len(t)-1], &leaf)
		t = t[:len(t)-1]
	}
	*s = append(t, leaf)
}

// root folds the stack and, if it is not nil, the partial leaf behind it.
func (s stack) root(a Algo, partial *lcfs.Hash) lcfs.Hash {
	var acc lcfs.Hash
	switch {
	case partial != nil:
		acc = *partial
	case len(s) == 0:
		return a.sum(nil)
	default:
		acc, s = s[len(s)-1], s[:len(s)-1]
	}
	for i := len(s) - 1; i >= 0; i-- {
		acc = a.hashPair(&s[i], &acc)
	}
	return acc
}

// leafHasher is the part of hash.Hash that a Tree needs.
type leafHasher interface {
	io.Writer
	Sum(b []byte) []byte
	Reset()
}

// Tree is an append-only tree. It costs about 19 KiB, and 32 bytes for each leaf. Not safe for
// concurrent use, not even by two readers.
type Tree struct {
	algo   Algo
	leaves []lcfs.Hash  // of the complete leaves
	done   stack        // over leaves
	last   leafHasher   // has 0x00 ‖ the bytes of the partial last leaf; large or small
	fill   int          // bytes of the partial last leaf, below LeafSize
	large  hash.Hash    // for leaves that Write begins
	small  *smallHasher // for leaves that WriteSmall begins; nil before the first
}

// NewTree returns the tree of no bytes.
func NewTree(a Algo) *Tree { return &Tree{algo: a, large: a.newHash()} }

var leafPrefix = []byte{0}

// Resume returns the tree that has the given complete leaves, followed by tail. It keeps neither
// slice.
func Resume(a Algo, leaves []lcfs.Hash, tail []byte) *Tree {
	t := NewTree(a)
	t.leaves = append(t.leaves, leaves...)
	for i := range leaves {
		t.done.push(a, i, leaves[i])
	}
	t.Write(tail)
	return t
}

// Write appends p. It never fails and does not keep p.
func (t *Tree) Write(p []byte) (int, error) {
	t.write(p, t.large)
	return len(p), nil
}

// WriteSmall is Write for a few KiB that a call of Root follows. It is faster than Write in that
// case, and several times slower for large writes.
func (t *Tree) WriteSmall(p []byte) {
	if t.algo != BLAKE3 {
		t.write(p, t.large)
		return
	}
	if t.small == nil {
		t.small = &smallHasher{}
	}
	t.write(p, t.small)
}

// WriteHashed is Write for a caller that has the hashes of the first leaves that end in p, from
// LeavesBehind. It trusts them, and hashes only the rest of p.
func (t *Tree) WriteHashed(p []byte, leaves []lcfs.Hash) {
	for _, leaf := range leaves[:min(len(leaves), (t.fill+len(p))/lcfs.LeafSize)] {
		t.done.push(t.algo, len(t.leaves), leaf)
		t.leaves = append(t.leaves, leaf)
		p, t.fill = p[lcfs.LeafSize-t.fill:], 0
	}
	t.write(p, t.large)
}

// LeavesBehind returns the hashes of the complete leaves that end behind an offset, which is at
// most Len. The caller owns the slice.
func (t *Tree) LeavesBehind(off int64) []lcfs.Hash { return slices.Clone(t.leaves[off/lcfs.LeafSize:]) }

// write appends p. Leaves that begin in p are hashed by h.
func (t *Tree) write(p []byte, h leafHasher) {
	for len(p) > 0 {
		if t.fill == 0 {
			t.last = h
			h.Reset()
			h.Write(leafPrefix)
		}
		k := min(len(p), lcfs.LeafSize-t.fill)
		t.last.Write(p[:k])
		t.fill += k
		p = p[k:]
		if t.fill == lcfs.LeafSize {
			t.endLeaf()
		}
	}
}

func (t *Tree) endLeaf() {
	t.leaves = append(t.leaves, lcfs.Hash{})
	h := &t.leaves[len(t.leaves)-1]
	t.last.Sum(h[:0])
	t.done.push(t.algo, len(t.leaves)-1, *h)
	t.fill = 0
}

// Len returns the number of bytes written.
func (t *Tree) Len() int64 { return int64(len(t.leaves))*lcfs.LeafSize + int64(t.fill) }

// Root returns the root over all bytes written so far.
func (t *Tree) Root() lcfs.Hash {
	if t.fill == 0 {
		return t.done.root(t.algo, nil)
	}
	var h lcfs.Hash
	t.last.Sum(h[:0])
	return t.done.root(t.algo, &h)
}

// Leaves returns the hashes of all leaves so far, the partial last one included. The caller owns
// the slice.
func (t *Tree) Leaves() []lcfs.Hash {
	out := make([]lcfs.Hash, len(t.leaves), len(t.leaves)+1)
	copy(out, t.leaves)
	if t.fill > 0 {
		out = append(out, lcfs.Hash{})
		t.last.Sum(out[len(out)-1][:0])
	}
	return out
}

// Clone returns an independent copy.
func (t *Tree) Clone() *Tree {
	c := &Tree{algo: t.algo, fill: t.fill, large: t.algo.newHash()}
	c.leaves = append(c.leaves, t.leaves...)
	c.done = append(c.done, t.done...)
	switch h := t.last.(type) {
	case *smallHasher:
		same := *h
		c.last = &same
	case *blake3.Hasher:
		same := *h
		c.last = &same
	case hash.Cloner:
		d, err := h.Clone()
		if err != nil {
			panic(err) // SHA-256 of the standard library always clones
		}
		c.last = d
	}
	return c
}
