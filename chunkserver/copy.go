package chunkserver

import (
	"context"
	"errors"
	"slices"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/client"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const (
	copyLeaves     = 16 // leaves in one read
	accusePatience = 10 * time.Second
)

// copyChunk creates a replica of a closed chunk, whole or a shard. It takes each leaf from the old
// local replica if that leaf is intact, and otherwise from any sources that give it. Kinds: Busy
// while another copy of the chunk runs; Unavailable if no source answers for some leaf; Corrupt if
// no source has some leaf intact; Invalid; NoSpace; IO; those of store.Admits.
func (s *Server) copyChunk(ctx context.Context, o *wire.Copy) error {
	t, err := targetOf(o)
	if err != nil {
		return err
	}
	id := lcfs.ChunkID(o.Chunk)
	if _, busy := s.copying.LoadOrStore(o.Chunk, true); busy {
		// the leader repeats the order if the copy takes long
		return &lcfs.Error{Op: "copy", Kind: lcfs.Busy, Chunk: id}
	}
	defer s.copying.Delete(o.Chunk)
	old, _ := s.store.Get(id)
	if old != nil && matchesTarget(old, &t) {
		return nil // the report was lost
	}
	if err := s.store.Admits(id, &t); err != nil {
		return err
	}
	if old != nil && old.Header != t.Header && !old.IsShard() { // a shard may have lost its header
		old = nil
	}
	var sources []client.Replica
	for _, r := range o.Sources {
		sources = append(sources, sourceOf(o, r))
	}
	if t.Tree, t.Leaves, err = s.findLeaves(ctx, old, sources, t.Length, t.Root); err != nil {
		return err
	}
	c, err := s.store.BeginCopy(t)
	if err != nil {
		return err
	}
	reused := 0
	if old != nil {
		reused = c.Reuse(old)
	}
	var bad []client.Replica
	if o.Code == nil {
		bad, err = s.fetchMissingLeaves(ctx, c, sources, o)
	} else {
		bad, err = s.fetchCoded(ctx, c, o, old)
		s.counts.bad.Add(int64(len(bad))) // at least one leaf each
	}
	if err != nil {
		c.Abort()
	} else {
		err = c.Finish()
	}
	for _, from := range bad { // make each bad source check its replica and report to the leader
		ctx, cancel := context.WithTimeout(ctx, accusePatience)
		_, _, _, _ = s.peers.ReplicaLeaves(ctx, from, wire.LeavesAnew)
		cancel()
	}
	s.log.Info("chunk copied", "chunk", id, "shard", t.Part.Code.Name(t.Part.Shard), "leaves", len(t.Leaves),
		"reused", reused, "err", err)
	return err
}

// targetOf checks an order, and returns the replica that it asks for, without the leaves.
func targetOf(o *wire.Copy) (t store.Target, err error) {
	const op = "copy"
	if len(o.Header) != lcfs.ChunkHeaderSize || len(o.Root) != 32 {
		return t, lcfs.Errorf(op, lcfs.Invalid, "a header of %d and a root of %d bytes", len(o.Header), len(o.Root))
	}
	if _, err := seal.ParseHeader(o.Header); err != nil {
		return t, err
	}
	t = store.Target{Header: [lcfs.ChunkHeaderSize]byte(o.Header), Epoch: lcfs.Epoch(o.Epoch), Length: o.Length,
		Root: lcfs.Hash(o.Root), Grow: o.Grow}
	code := o.Code.Erasure(o.Length)
	if o.Code != nil && !code.Valid() || o.Shard > uint32(code.Shards()) {
		return t, lcfs.Errorf(op, lcfs.Invalid, "a chunk of %d bytes has no shard %d of %d+%d", o.Length, o.Shard,
			o.Code.GetData(), o.Code.GetParity())
	}
	if o.Grow || o.Shard == uint32(erasure.Whole) {
		return t, nil
	}
	roots := o.Code.Roots
	if len(roots) != int(code.Parity) || slices.ContainsFunc(roots, func(b []byte) bool { return len(b) != 32 }) {
		return t, lcfs.Errorf(op, lcfs.Invalid, "the order lacks the parity roots of %s", code)
	}
	t.Part.Form = erasure.Form{Code: code, Shard: erasure.Shard(o.Shard)}
	for i, root := range roots {
		t.Part.Roots[i] = lcfs.Hash(root)
	}
	return t, nil
}

// matchesTarget reports whether r is the replica that an order asks for. A shard that has grown
// since still is.
func matchesTarget(r *store.Replica, t *store.Target) bool {
	state, length, root := r.Status()
	return r.Epoch == t.Epoch && state == store.Good && length == t.Length && root == t.Root &&
		(!r.IsShard() || r.Part() == t.Part)
}

// sourceOf names a source of an order that targetOf has accepted.
func sourceOf(o *wire.Copy, r *wire.Replica) client.Replica {
	h, _ := seal.ParseHeader(o.Header)
	return client.Replica{Chunk: lcfs.ChunkID(o.Chunk), Salt: h.Salt.Tag(), Server: lcfs.ServerID(r.Server),
		Capability: r.Capability}
}

// findLeaves finds leaf hashes that match the root. It tries the stored hashes here and at the
// sources, then hashes computed from each disk, and last a combination of several disks' hashes.
func (s *Server) findLeaves(ctx context.Context, old *store.Replica, sources []client.Replica, length uint32,
	root lcfs.Hash) (merkle.Algo, []lcfs.Hash, error) {
	var tree merkle.Algo
	var wrong [][]lcfs.Hash
	found := func(t merkle.Algo, n uint32, leaves []lcfs.Hash, err error) bool {
		if err != nil || n != length {
			return false
		}
		if tree = t; merkle.RootOf(t, leaves) != root {
			wrong = append(wrong, leaves)
			return false
		}
		return true
	}
	err := error(lcfs.Errorf("copy", lcfs.Unavailable, "no source given"))
	for _, which := range []uint32{wire.LeavesNoted, wire.LeavesAnew} {
		if old != nil {
			own := old.NotedLeaves
			if which == wire.LeavesAnew {
				own = func() (merkle.Algo, uint32, []lcfs.Hash, error) { return old.PrefixLeaves(length) }
			}
			if t, n, leaves, e := own(); found(t, n, leaves, e) {
				return t, leaves, nil
			}
		}
		for _, from := range sources {
			t, n, leaves, e := s.peers.ReplicaLeaves(ctx, from, which)
			if found(t, n, leaves, e) {
				return t, leaves, nil
			}
			if err = e; e == nil {
				err = &lcfs.Error{Op: "copy", Kind: lcfs.Corrupt, Chunk: from.Chunk, Server: from.Server}
			}
		}
	}
	if leaves := combineLeafLists(tree, wrong, root); leaves != nil {
		return tree, leaves, nil
	}
	return 0, nil, err
}

const maxCombined = 1 << 12 // combinations tried

// combineLeafLists picks leaves that match the root from lists that each have some wrong leaves.
// All lists have the same length. combineLeafLists returns nil if it finds no match.
func combineLeafLists(tree merkle.Algo, lists [][]lcfs.Hash, root lcfs.Hash) []lcfs.Hash {
	if len(lists) < 2 {
		return nil
	}
	type choice struct {
		leaf  int
		among []lcfs.Hash
	}
	var open []choice
	leaves, all := slices.Clone(lists[0]), 1
	for i := range leaves {
		c := choice{leaf: i}
		for _, l := range lists {
			if !slices.Contains(c.among, l[i]) {
				c.among = append(c.among, l[i])
			}
		}
		if len(c.among) > 1 {
			open = append(open, c)
			if all *= len(c.among); all > maxCombined {
				return nil
			}
		}
	}
	for n := range all {
		for _, c := range open {
			leaves[c.leaf] = c.among[n%len(c.among)]
			n /= len(c.among)
		}
		if merkle.RootOf(tree, leaves) == root {
			return leaves
		}
	}
	return nil
}

// fetchMissingLeaves reads the missing leaves. It asks each source only for the leaves that earlier
// sources did not supply intact. bad lists the sources that sent wrong leaves. Kinds as for
// copyChunk.
func (s *Server) fetchMissingLeaves(ctx context.Context, c *store.Copy, sources []client.Replica, o *wire.Copy) (
	bad []client.Replica, err error) {
	if _, n := c.Missing(0, 1); n == 0 {
		return nil, nil
	}
	length, read := int(o.Length), s.peers.ReadReplica
	if o.CheckSource {
		read = s.peers.ReadAndCheckReplica
	}
	b := s.buffers.Get(copyLeaves * lcfs.LeafSize)
	defer s.buffers.Put(b)
	var failures []error
	for _, limit := range []int{copyLeaves, 1} { // then one by one: a single bad leaf may fail a large read
		for _, from := range sources {
			wrong := false
			for i, n := c.Missing(0, limit); n > 0; i, n = c.Missing(i+n, limit) {
				part := b[:min(n*lcfs.LeafSize, length-i*lcfs.LeafSize)]
				err := read(ctx, from, uint32(i)*lcfs.LeafSize, part)
				if err != nil {
					failures = append(failures, err)
					switch lcfs.KindOf(err) {
					case lcfs.IO, lcfs.RangeInvalid, lcfs.NotFound, lcfs.Corrupt: // Corrupt: a shard without them
						continue
					}
					break // the source does not answer
				}
				for k := i; len(part) > 0; k, part = k+1, part[min(len(part), lcfs.LeafSize):] {
					err := c.Write(k, part[:min(len(part), lcfs.LeafSize)])
					if err == nil {
						s.counts.fetched.Add(1)
					} else if !errors.Is(err, lcfs.Corrupt) {
						return bad, err
					} else {
						s.log.Warn("bad leaf", "chunk", from.Chunk, "server", from.Server, "leaf", k)
						s.counts.bad.Add(1)
						failures, wrong = append(failures, err), true
					}
				}
			}
			if wrong && limit > 1 {
				bad = append(bad, from)
			}
			if _, n := c.Missing(0, 1); n == 0 {
				return bad, nil
			}
		}
	}
	kind := lcfs.Corrupt
	for _, err := range failures {
		if k := lcfs.KindOf(err); k == lcfs.Unavailable || k == lcfs.Unauthenticated {
			kind = lcfs.Unavailable // a source that does not answer may have the leaf intact
		}
	}
	return bad, lcfs.E("copy", kind, errors.Join(failures[max(0, len(failures)-4):]...))
}
