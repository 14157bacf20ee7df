package ops

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"

	"lcfs/internal/filecmp"
	"lcfs/pkg/lcfs"
)

func isDigest(name string) bool { return name == filecmp.RowsDigest || name == filecmp.ExtentsDigest }

// GetXattr returns an extended attribute. Kinds NoAttr; Unsupported or Invalid for a bad name.
func (v *Volume) GetXattr(ctx context.Context, ino lcfs.Ino, name string) ([]byte, error) {
	if isDigest(name) && v.data.PendingBytes(ino) > 0 {
		return nil, &lcfs.Error{Op: "get attribute", Kind: lcfs.NoAttr, Ino: ino}
	}
	return v.xattrs.GetXattr(ctx, ino, name)
}

// computeDigest returns filecmp.RowsDigest or filecmp.ExtentsDigest for the committed bytes of a
// file. Both hash a secret of the file, and none of its bytes, so every user may see them.
func (x *xattrReader) computeDigest(ctx context.Context, ino lcfs.Ino, name string) ([]byte, error) {
	rec, err := ReadRecord(ctx, x.db.View, ino)
	if err != nil || !rec.IsFile() {
		return nil, cmp.Or[error](err, &lcfs.Error{Op: "get attribute", Kind: lcfs.NoAttr, Ino: ino})
	}
	hash := sha256.New()
	if name == filecmp.RowsDigest {
		rows, err := x.db.RowsDigest(ctx, ino)
		fmt.Fprintln(hash, rec.Size, rec.FID[:], rows[:])
		return hash.Sum(nil), err
	}
	rec, extents, err := ReadExtents(ctx, x.db.View, ino, lcfs.Range{Len: rec.Size})
	fmt.Fprintln(hash, rec.Size)
	for _, e := range extents {
		origin := cmp.Or(e.Origin, rec.FID)
		fmt.Fprintln(hash, e.Off, e.Len, uint64(e.Chunk), e.Block, e.Skip, e.Codec, origin[:])
	}
	return hash.Sum(nil), err
}
