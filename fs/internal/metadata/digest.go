package metadata

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// RowsDigest returns the digest of a file's extents. If a file without pending changes has the same
// digest at two moments, it has the same extents.
func (v *DB) RowsDigest(ctx context.Context, ino lcfs.Ino) (digest seal.Digest, err error) {
	err = v.Peek(ctx, func(tx *Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			digest = n.sums.Rows
		}
		return err
	})
	return digest, err
}
