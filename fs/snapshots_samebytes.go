package fs

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/internal/filecmp"
	"lcfs/pkg/lcfs"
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
func sameBytes(ctx context.Context, at [2]contentSource, a ops.Attr) (equal bool, err error) {
	var digests [2]seal.Digest
	var files [2]filecmp.File
	for i := 0; i < len(at) && err == nil; i++ {
		digests[i], err = at[i].rows.RowsDigest(ctx, a.Ino)
		files[i] = readableFile{at[i], ops.File{Ino: a.Ino, FID: a.FID}}
	}
	if equal = err == nil && digests[0] == digests[1]; err == nil && !equal {
		equal, err = filecmp.Equal(ctx, files, a.Size)
	}
	if kind := lcfs.KindOf(err); kind == lcfs.Corrupt || kind == lcfs.Stale {
		return false, nil
	}
	return equal, err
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
