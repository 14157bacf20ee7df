package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

var errNoLeaves = errors.New("no chunkserver has sent the committed leaf hashes")

// readVerifiedLeaves reads from a closed chunk leaf by leaf, and asks each server that sends a
// wrong leaf to check its replica. Kinds: as for LeafReader.Read.
func (set *sourceSet) readVerifiedLeaves(ctx context.Context, root []byte, off uint32, dst []byte) error {
	set.sortByCost()
	r, err := set.newReader(ctx, root)
	if err != nil {
		return err
	}
	defer func() {
		for _, bad := range r.Bad() {
			set.d.cfg.Log.Error("bad replica", "chunk", bad.Chunk, "server", bad.Server)
			set.d.reportBadReplica(bad)
		}
	}()
	if uint64(off)+uint64(len(dst)) > uint64(set.length) {
		return set.noSourceError(ctx, errPastEnd)
	}
	b := make([]byte, lcfs.LeafSize)
	for len(dst) > 0 {
		at := off / lcfs.LeafSize * lcfs.LeafSize
		leaf := b[:min(lcfs.LeafSize, set.length-at)]
		if err := r.readLeaf(ctx, int(off/lcfs.LeafSize), leaf); err != nil {
			return err
		}
		n := copy(dst, leaf[off-at:])
		off, dst = at+lcfs.LeafSize, dst[n:]
	}
	return nil
}

// newReader returns a LeafReader with leaf hashes that a server has stored, and that give the root.
func (set *sourceSet) newReader(ctx context.Context, root []byte) (*LeafReader, error) {
	for _, from := range set.sources {
		if from.silent.Load() || ctx.Err() != nil {
			continue
		}
		start := time.Now()
		ask, cancel := context.WithTimeout(ctx, readSilence)
		tree, length, leaves, err := set.d.ReplicaLeaves(ask, from.Replica, wire.LeavesNoted)
		if ask.Err() != nil && ctx.Err() == nil {
			set.d.deprioritizeServer(from.Server)
		}
		cancel()
		if err != nil {
			set.noteFailure(from, err, start)
		} else if have := merkle.RootOf(tree, leaves); length == set.length && string(have[:]) == string(root) {
			return &LeafReader{set: set, tree: tree, leaves: leaves}, nil
		}
	}
	return nil, set.noSourceError(ctx, errNoLeaves)
}

// CheckDecoding shows that the shards of a row give the chunk without its whole replicas. It
// decodes the first, the last and a random leaf with each parity shard, and compares them with the
// committed hashes. The row needs Header, Length, Root, Code and Replicas. Kinds: Unavailable if a
// shard does not answer; Corrupt if a leaf is wrong or shards are missing; Invalid.
func (d *Data) CheckDecoding(ctx context.Context, row *wire.ChunkRow) error {
	h, err := seal.ParseHeader(row.GetHeader())
	if err != nil {
		return err
	}
	set := d.newSourceSet(h, row)
	if !set.code.Valid() {
		return lcfs.Errorf("decode", lcfs.Invalid, "chunk %s has no code", h.Chunk)
	}
	set.sources = slices.DeleteFunc(set.sources, func(from *source) bool {
		return from.entry.Shard == uint32(erasure.Whole)
	})
	r, err := set.newReader(ctx, row.Root)
	if err != nil {
		return err
	}
	for _, i := range []int{0, len(r.leaves) - 1, rand.IntN(len(r.leaves))} {
		if err := r.checkLeaf(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// checkLeaf decodes leaf i with each parity shard. A shard that fails in any way fails the check.
func (r *LeafReader) checkLeaf(ctx context.Context, i int) error {
	set := r.set
	set.failures, set.kind = nil, 0
	leaf := make([]byte, min(lcfs.LeafSize, set.length-uint32(i)*lcfs.LeafSize))
	right, wrong := r.decodeLeaf(ctx, i, leaf, func(from *source, s erasure.Shard) bool { return from.has[s] })
	if j := slices.IndexFunc(set.sources, func(from *source) bool { return from.silent.Load() }); j >= 0 {
		return &lcfs.Error{Op: "decode", Kind: lcfs.Unavailable, Chunk: set.chunk, Server: set.sources[j].Server}
	}
	if bad := r.Bad(); len(bad) > 0 {
		return &lcfs.Error{Op: "decode", Kind: lcfs.Corrupt, Chunk: set.chunk, Server: bad[0].Server,
			Err: fmt.Errorf("its shard gives a wrong leaf %d", i)}
	}
	if right == 0 || wrong > 0 || len(set.failures) > 0 || ctx.Err() != nil {
		return set.noSourceError(ctx, fmt.Errorf("leaf %d cannot be decoded with each parity shard", i))
	}
	return nil
}
