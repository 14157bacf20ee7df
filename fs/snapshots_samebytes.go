package fs

import (
	"cmp"
	"context"
	"slices"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/internal/filecmp"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// contentSource has the bytes of the present volume, or of a snapshot.
type contentSource struct {
	rows  *metadata.DB
	files interface {
		Read(ctx context.Context, f ops.File, off int64, dst []byte) (int, error)
		Seek(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error)
	}
}

// sameBytes reports whether a file has the same bytes at two moments, at which it has one size. It
// reads them only if the extents differ: compaction and new keys change extents, but no bytes. A
// file that is damaged or gone counts as different.
func sameBytes(ctx context.Context, at [2]contentSource, a ops.Attr) (bool, error) {
	return sameFiles(ctx, at, [2]ops.Attr{a, a})
}

// sameFiles is sameBytes for two files.
func sameFiles(ctx context.Context, at [2]contentSource, a [2]ops.Attr) (bool, error) {
	equal, err := shareExtents(ctx, at, a)
	if err == nil && !equal {
		var files [2]filecmp.File
		for i := range files {
			files[i] = readableFile{at[i], ops.File{Ino: a[i].Ino, FID: a[i].FID}}
		}
		equal, err = filecmp.Equal(ctx, files, a[0].Size)
	}
	if kind := lcfs.KindOf(err); kind == lcfs.Corrupt || kind == lcfs.Stale {
		return false, nil
	}
	return equal, err
}

// shareExtents reports whether two files of one size map the same stored bytes.
func shareExtents(ctx context.Context, at [2]contentSource, a [2]ops.Attr) (equal bool, err error) {
	var digests [2]seal.Digest
	var extents [2][]meta.Extent
	for i := 0; i < len(at) && err == nil; i++ {
		if a[0].Ino == a[1].Ino {
			digests[i], err = at[i].rows.RowsDigest(ctx, a[i].Ino)
		} else {
			_, extents[i], err = ops.ReadExtents(ctx, at[i].rows.View, a[i].Ino, lcfs.Range{Len: a[i].Size})
		}
	}
	isSame := func(x, y meta.Extent) bool {
		x.Origin, y.Origin = cmp.Or(x.Origin, a[0].FID), cmp.Or(y.Origin, a[1].FID)
		return x == y
	}
	return err == nil && digests[0] == digests[1] && slices.EqualFunc(extents[0], extents[1], isSame), err
}

// readableFile implements filecmp.File.
type readableFile struct {
	in   contentSource
	file ops.File
}

func (f readableFile) Read(ctx context.Context, off int64, dst []byte) (int, error) {
	return f.in.files.Read(ctx, f.file, off, dst)
}

func (f readableFile) SeekData(ctx context.Context, off int64) (int64, bool, error) {
	data, err := f.in.files.Seek(ctx, f.file.Ino, off, false)
	if lcfs.KindOf(err) == lcfs.RangeInvalid {
		return 0, false, nil
	}
	return data, err == nil, err
}
