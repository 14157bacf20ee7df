package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

var errPastEnd = errors.New("the range is not in the chunk")

// LeafReader reads verified leaves of a closed chunk: from whole replicas, from the shard that has
// them, or by decoding. It reads large runs while all is well, and otherwise leaf by leaf, so each
// leaf may come from other sources. A server that has let a request time out gets no other.
// LeafReader is not safe for concurrent use.
type LeafReader struct {
	set    *sourceSet
	tree   merkle.Algo
	leaves []lcfs.Hash
	local  Local
	err    error // of the arguments
}

// NewLeafReader returns a reader for the chunk of a row, which needs Header, Length, Replicas and,
// if there are shards, Code. The caller has checked leaves against the committed root. local is
// tried first, and may be nil.
func (d *Data) NewLeafReader(row *wire.ChunkRow, tree merkle.Algo, leaves []lcfs.Hash, local Local) *LeafReader {
	h, err := seal.ParseHeader(row.GetHeader())
	if err != nil {
		return &LeafReader{set: &sourceSet{}, err: err}
	}
	r := &LeafReader{set: d.newSourceSet(h, row), tree: tree, leaves: leaves, local: local}
	if !tree.Valid() || int64(len(leaves)) != merkle.LeafCount(int64(row.Length)) {
		r.err = lcfs.Errorf("read", lcfs.Invalid, "%d leaves for %d bytes", len(leaves), row.Length)
	} else if local != nil {
		r.set.addLocal(local)
	}
	return r
}

// Read fills dst, at most lcfs.MaxDataFrame bytes, with whole leaves from leaf first on. Only the
// chunk's last leaf is short. Kinds: Unavailable if a source that may have a missing leaf does not
// answer; Corrupt if all answer, and a leaf can be neither read nor decoded; Invalid.
func (r *LeafReader) Read(ctx context.Context, first int, dst []byte) error {
	if r.err != nil {
		return r.err
	}
	end := int64(first)*lcfs.LeafSize + int64(len(dst))
	if length := int64(r.set.length); first < 0 || first > len(r.leaves) || end > length ||
		end < length && end%lcfs.LeafSize != 0 || len(dst) > lcfs.MaxDataFrame {
		return lcfs.Errorf("read", lcfs.Invalid, "%d bytes from leaf %d of %d", len(dst), first, len(r.leaves))
	}
	r.set.sortByCost()
	count := int(merkle.LeafCount(int64(len(dst))))
	part := func(from, to int) []byte { return dst[from*lcfs.LeafSize : min(to*lcfs.LeafSize, len(dst))] }
	good := make([]bool, count+1)
	good[count] = true // ends the last run
	for i := 0; i < count && r.local != nil; i++ {
		b := part(i, i+1)
		good[i] = r.local.ReadAt(b, uint32(first+i)*lcfs.LeafSize) == nil && r.matchesLeafHash(first+i, b)
	}
	for i := 0; i < count; i++ {
		n := slices.Index(good[i:], true)
		read := n > 0 && r.set.readRange(ctx, uint32(first+i)*lcfs.LeafSize, part(i, i+n), false)
		for end := i + n; i < end; i++ {
			if b := part(i, i+1); !read || !r.matchesLeafHash(first+i, b) {
				if err := r.readLeaf(ctx, first+i, b); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Bad returns the sources that have sent wrong bytes. If two parity shards give a wrong leaf
// together, and nothing tells which is wrong, Bad returns both.
func (r *LeafReader) Bad() (bad []Replica) {
	for _, from := range r.set.sources {
		if from.wrong && from.local == nil {
			bad = append(bad, from.Replica)
		}
	}
	return bad
}

func (r *LeafReader) matchesLeafHash(i int, leaf []byte) bool {
	return merkle.LeafHash(r.tree, leaf) == r.leaves[i]
}

// sourceFilter says whether a source is asked for bytes of a shard.
type sourceFilter func(*source, erasure.Shard) bool

// rounds widen the search for a leaf: first the sources that the row names for it, then all that
// should answer, and last the servers that may let the reader wait.
var rounds = []sourceFilter{
	func(from *source, s erasure.Shard) bool { return from.has[s] && from.cost < costSuspect },
	func(from *source, _ erasure.Shard) bool { return from.cost&(costSuspect|costUnknown) == 0 },
	func(*source, erasure.Shard) bool { return true },
}

// readLeaf fills dst with leaf i, from any source that has it intact, or by decoding.
func (r *LeafReader) readLeaf(ctx context.Context, i int, dst []byte) error {
	for _, ask := range rounds {
		if r.copyLeaf(ctx, i, dst, ask) {
			return nil
		}
		if right, _ := r.decodeLeaf(ctx, i, dst, ask); right > 0 {
			return nil
		}
	}
	return r.set.noSourceError(ctx, fmt.Errorf("leaf %d can be neither read nor decoded", i))
}

// copyLeaf reads leaf i from the first source that has it intact.
func (r *LeafReader) copyLeaf(ctx context.Context, i int, dst []byte, ask sourceFilter) bool {
	s, within := r.set.code.Locate(r.set.length, uint32(i)*lcfs.LeafSize)
	for _, from := range r.set.sources {
		if ctx.Err() != nil || !ask(from, s) || from.silent.Load() || r.set.read(ctx, from, s, within, dst) != nil {
			continue
		}
		if r.matchesLeafHash(i, dst) {
			return true
		}
		from.wrong = true
	}
	return false
}

// parityPiece is what a source has sent of a parity shard.
type parityPiece struct {
	from  *source // nil: the parity shard is not used
	bytes []byte
}

// decodeLeaf decodes leaf i from verified leaves of the other data shards, and from each choice of
// parity that is just enough. It returns how many choices gave the leaf, and how many did not.
func (r *LeafReader) decodeLeaf(ctx context.Context, i int, dst []byte, ask sourceFilter) (right, wrong int) {
	code := r.set.code
	s, within := code.Locate(r.set.length, uint32(i)*lcfs.LeafSize)
	pieces, missing := r.readSiblings(ctx, s, within, ask)
	if missing >= int(code.Parity) {
		return 0, 0
	}
	first := erasure.Shard(code.Data) + 1
	ps, qs := r.readParity(ctx, first, within, len(dst), ask), r.readParity(ctx, first+1, within, len(dst), ask)
	verdicts := map[*source]bool{} // whether a source had part in a right leaf
	leaf := make([]byte, len(dst))
	for _, p := range ps {
		for _, q := range qs {
			if (p.from != nil && q.from != nil) != (missing == 1) {
				continue
			}
			if pieces[first-1], pieces[first] = p.bytes, q.bytes; code.Decode(s, leaf, pieces) != nil {
				continue
			}
			ok := r.matchesLeafHash(i, leaf)
			if ok {
				right++
				copy(dst, leaf)
			} else {
				wrong++
			}
			verdicts[p.from], verdicts[q.from] = ok || verdicts[p.from], ok || verdicts[q.from]
		}
	}
	for from, ok := range verdicts {
		if from != nil && !ok {
			from.wrong = true
		}
	}
	return right, wrong
}

// readSiblings reads the leaf at an offset of each data shard but s, for erasure.Code.Decode. It
// stops when too many are missing.
func (r *LeafReader) readSiblings(ctx context.Context, s erasure.Shard, within uint32,
	ask sourceFilter) (pieces [][]byte, missing int) {
	code := r.set.code
	pieces = make([][]byte, erasure.MaxShards)
	for other := erasure.Shard(1); other <= erasure.Shard(code.Data) && missing < int(code.Parity); other++ {
		if other == s {
			continue
		}
		off, _ := code.Range(r.set.length, other)
		b := make([]byte, r.set.bytesInShard(other, within, lcfs.LeafSize))
		if len(b) == 0 || r.copyLeaf(ctx, int((off+within)/lcfs.LeafSize), b, ask) {
			pieces[other-1] = b
		} else {
			missing++
		}
	}
	return pieces, missing
}

// readParity returns n bytes of a parity shard from each source that has them, and an unused piece.
func (r *LeafReader) readParity(ctx context.Context, s erasure.Shard, within uint32, n int,
	ask sourceFilter) []parityPiece {
	found := []parityPiece{{}}
	for _, from := range r.set.sources {
		if ctx.Err() != nil || !r.set.code.IsParity(s) || !ask(from, s) || from.silent.Load() {
			continue
		}
		if b := make([]byte, n); r.set.read(ctx, from, s, within, b) == nil {
			found = append(found, parityPiece{from, b})
		}
	}
	return found
}
