package ops

import (
	"context"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// Reader reads a volume that never changes, such as a snapshot. Its methods behave like the methods
// of Volume with the same names.
type Reader struct {
	*inodes
	*xattrReader
	db   *metadata.DB
	data *filedata.Data
	key  func(lcfs.Ino) lcfs.Ino
}

// NewReader returns a Reader. key maps an inode to the number under which d knows the file.
func NewReader(n *metadata.DB, d *filedata.Data, key func(lcfs.Ino) lcfs.Ino) *Reader {
	return &Reader{inodes: &inodes{db: n, data: noUncommitted{}}, xattrReader: &xattrReader{db: n}, db: n, data: d,
		key: key}
}

// noUncommitted implements uncommitted for a volume without uncommitted data.
type noUncommitted struct{}

func (noUncommitted) PendingAttrs(lcfs.Ino) (size, mtime int64, dirty bool) { return 0, 0, false }
func (noUncommitted) PendingBytes(lcfs.Ino) int64                           { return 0 }
func (noUncommitted) MarkMtimeSeen(lcfs.Ino)                                {}
func (noUncommitted) WasMtimeSeen(lcfs.Ino) bool                            { return true }

// Open returns the File for an inode. It needs no Release.
func (r *Reader) Open(ctx context.Context, ino lcfs.Ino, _ bool) (f File, err error) {
	err = r.db.Peek(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			f = File{Ino: ino, FID: n.Rec.FID, Content: tx.ContentVersion(n), Quiet: true}
		}
		return err
	})
	return f, err
}

// Release does nothing.
func (r *Reader) Release(lcfs.Ino) {}

// Read reads into dst from offset off. A short read means the end of the file. Read uses only
// f.Ino.
func (r *Reader) Read(ctx context.Context, f File, off int64, dst []byte) (int, error) {
	if off < 0 {
		return 0, &lcfs.Error{Op: "read", Kind: lcfs.Invalid, Ino: f.Ino}
	}
	rec, err := ReadRecord(ctx, r.db.Peek, f.Ino)
	if err != nil || off >= rec.Size {
		return 0, err
	}
	prefetchNextFiles(r.db, r.data, f.Ino, off)
	return r.data.Read(ctx, r.key(f.Ino), rec.FID, off, dst, rec.Size)
}

// Seek finds the next data or hole at or after off.
func (r *Reader) Seek(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error) {
	return r.seekCommitted(ctx, ino, off, hole)
}
