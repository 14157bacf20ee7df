package client

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/wire"
)

// gather reads from a closed chunk whose replicas are all damaged. It takes each leaf from a
// replica where the leaf has the committed hash. Kind Corrupt if no replica has a leaf, or if no
// server has stored the leaf hashes.
func (d *Data) gather(ctx context.Context, row *wire.ChunkRow, replicas []Replica, off uint32, dst []byte) error {
	tree, leaves := d.committed(ctx, row, replicas)
	b := make([]byte, lcfs.LeafSize)
	for i := int(off / lcfs.LeafSize); len(dst) > 0; i++ {
		if i >= len(leaves) {
			return &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Chunk: lcfs.ChunkID(row.Id)}
		}
		at := uint32(i) * lcfs.LeafSize
		leaf := b[:min(lcfs.LeafSize, row.Length-at)]
		found := false
		for _, r := range replicas {
			if found = d.ReadReplica(ctx, r, at, leaf) == nil && merkle.LeafHash(tree, leaf) == leaves[i]; found {
				break
			}
		}
		if !found {
			return &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Chunk: lcfs.ChunkID(row.Id)}
		}
		n := copy(dst, leaf[min(int(off-at), len(leaf)):])
		off, dst = at+lcfs.LeafSize, dst[n:]
	}
	return nil
}

// committed returns the leaf hashes that a server has stored for a closed chunk, if they give the
// chunk's root; nil if no server has such hashes.
func (d *Data) committed(ctx context.Context, row *wire.ChunkRow, replicas []Replica) (merkle.Algo, []lcfs.Hash) {
	for _, r := range replicas {
		tree, length, leaves, err := d.ReplicaLeaves(ctx, r, wire.LeavesNoted)
		if root := merkle.RootOf(tree, leaves); err == nil && length == row.Length &&
			string(root[:]) == string(row.Root) {
			return tree, leaves
		}
	}
	return 0, nil
}
