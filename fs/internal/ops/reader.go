package ops

import (
	"context"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// Reader is what programs can read of a volume that nobody changes, as a snapshot is one. Its
// methods do what those of Volume with the same names do.
type Reader struct {
	*inodes
	*readXattrs
	names *metadata.DB
	data  *filedata.Data
	key   func(lcfs.Ino) lcfs.Ino
}

// NewReader makes a Reader. key gives the number by which d knows a file.
func NewReader(n *metadata.DB, d *filedata.Data, key func(lcfs.Ino) lcfs.Ino) *Reader {
	return &Reader{inodes: &inodes{names: n, data: committed{}}, readXattrs: &readXattrs{names: n}, names: n, data: d,
		key: key}
}

// committed is the uncommitted of those who have nothing.
type committed struct{}

func (committed) Pending(lcfs.Ino) (size, mtime int64, dirty bool) { return 0, 0, false }
func (committed) PendingBytes(lcfs.Ino) int64                      { return 0 }
func (committed) Tell(lcfs.Ino)                                    {}
func (committed) Told(lcfs.Ino) bool                               { return true }

// Open says what there is to know of an open file. Nothing has to follow.
func (r *Reader) Open(ctx context.Context, ino lcfs.Ino, _ bool) (f File, err error) {
	err = r.names.Peek(ctx, func(tx *metadata.Tx) error {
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

// Read reads at off; fewer bytes than dst has mean the end of the file. Of f it needs only Ino.
func (r *Reader) Read(ctx context.Context, f File, off int64, dst []byte) (int, error) {
	var fid lcfs.FID
	var size int64
	err := r.names.Peek(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(f.Ino)
		if err == nil {
			fid, size = n.Rec.FID, n.Rec.Size
		}
		return err
	})
	if err != nil || off >= size {
		return 0, err
	}
	return r.data.Read(ctx, r.key(f.Ino), fid, off, dst, size)
}

// Seek finds the next data or hole at or behind off.
func (r *Reader) Seek(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error) {
	return r.seek(ctx, ino, off, hole)
}
