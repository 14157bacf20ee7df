package fs

import (
	"context"
	"sync"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// openInodes counts the handles that programs have got from Files. The kernel does that for a
// mount. The zero value is empty.
type openInodes struct {
	mu  sync.Mutex
	all map[openInode]handles // guarded by mu
}

type openInode struct {
	ino lcfs.Ino
	dir bool // the handles are from OpenDir
}

type handles struct {
	count int
	fid   lcfs.FID // zero unless the inode is a regular file
}

func (o *openInodes) add(key openInode, fid lcfs.FID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.all == nil {
		o.all = map[openInode]handles{}
	}
	o.all[key] = handles{o.all[key].count + 1, fid}
}

// remove ends a handle, and reports whether there was one.
func (o *openInodes) remove(key openInode) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	h, found := o.all[key]
	if h.count--; h.count > 0 {
		o.all[key] = h
	} else {
		delete(o.all, key)
	}
	return found
}

func (o *openInodes) fid(ino lcfs.Ino) lcfs.FID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.all[openInode{ino: ino}].fid
}

// Open opens a file. Every Open needs a Release. appends stands for O_APPEND.
func (f Files) Open(ctx context.Context, ino lcfs.Ino, appends bool) (File, error) {
	file, err := f.operations.Open(ctx, ino, appends)
	if err == nil {
		fid, _ := f.regularFileFID(ctx, "open", ino) // a write asks again, and gets the error
		f.open.add(openInode{ino: ino}, fid)
	}
	return file, err
}

// Release closes a file that Open, CreateFile or Tmpfile has opened. It ignores any other inode.
func (f Files) Release(ino lcfs.Ino) {
	if f.open.remove(openInode{ino: ino}) {
		f.operations.Release(ino)
	}
}

// OpenDir opens a directory; every OpenDir needs a CloseDir.
func (f Files) OpenDir(ino lcfs.Ino) File {
	file := f.operations.OpenDir(ino)
	f.open.add(openInode{ino, true}, lcfs.FID{})
	return file
}

// CloseDir closes a directory that OpenDir has opened. It ignores any other inode.
func (f Files) CloseDir(ino lcfs.Ino) {
	if f.open.remove(openInode{ino, true}) {
		f.operations.CloseDir(ino)
	}
}

// regularFileFID returns the FID of a regular file. Kinds: IsDir, and Invalid for the other types.
func (f Files) regularFileFID(ctx context.Context, op string, ino lcfs.Ino) (lcfs.FID, error) {
	if fid := f.open.fid(ino); fid != (lcfs.FID{}) {
		return fid, nil
	}
	rec, err := ops.ReadRecord(ctx, f.rows.Peek, ino)
	switch {
	case err != nil:
		return lcfs.FID{}, err
	case rec.IsDir():
		return lcfs.FID{}, &lcfs.Error{Op: op, Kind: lcfs.IsDir, Ino: ino}
	case !rec.IsFile():
		return lcfs.FID{}, lcfs.Errorf(op, lcfs.Invalid, "inode %d is no regular file", ino)
	}
	return rec.FID, nil
}

// checkFile checks that fid belongs to the regular file ino. Bytes that are sealed or shared under
// another FID could never be read.
func (f Files) checkFile(ctx context.Context, op string, ino lcfs.Ino, fid lcfs.FID) error {
	own, err := f.regularFileFID(ctx, op, ino)
	if err == nil && own != fid {
		return lcfs.Errorf(op, lcfs.Invalid, "inode %d has another FID", ino).
			WithRemedy("take it from Open or from the Attr")
	}
	return err
}

// Read reads into dst from offset off. A short read means the end of the file.
func (f Files) Read(ctx context.Context, file File, off int64, dst []byte) (int, error) {
	if off < 0 {
		return 0, &lcfs.Error{Op: "read", Kind: lcfs.Invalid, Ino: file.Ino}
	}
	return f.operations.Read(ctx, file, off, dst)
}

// Write writes p at offset off. It returns when the bytes are in memory, which is bounded. If data
// of the file was lost since the last write through file, Write writes nothing and reports the loss
// once, for example as NoSpace. Kinds TooLarge, and Quota unless all of p fits.
func (f Files) Write(ctx context.Context, file File, off int64, p []byte) error {
	if err := f.checkWrite(ctx, file, off); err != nil {
		return err
	}
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.Write(ctx, file, off, p)
}

// WriteSome is like Write, but writes as much as the quota allows. It returns the number of bytes
// written. Kind Quota if not one byte fits.
func (f Files) WriteSome(ctx context.Context, file File, off int64, p []byte) (int, error) {
	if err := f.checkWrite(ctx, file, off); err != nil {
		return 0, err
	}
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return 0, err
	}
	return f.operations.WriteSome(ctx, file, off, p)
}

func (f Files) checkWrite(ctx context.Context, file File, off int64) error {
	if off > lcfs.MaxFileSize { // the end could overflow
		return &lcfs.Error{Op: "write", Kind: lcfs.TooLarge, Ino: file.Ino}
	}
	return f.checkFile(ctx, "write", file.Ino, file.FID)
}

// Allocate implements fallocate(2), with its modes. Kinds Unsupported, TooLarge, NoSpace, Quota.
func (f Files) Allocate(ctx context.Context, ino lcfs.Ino, mode uint32, r lcfs.Range) error {
	if r.Off > lcfs.MaxFileSize || r.Len > lcfs.MaxFileSize { // the end could overflow
		return &lcfs.Error{Op: "allocate", Kind: lcfs.TooLarge, Ino: ino}
	}
	if _, err := f.regularFileFID(ctx, "allocate", ino); err != nil {
		return err
	}
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.Allocate(ctx, ino, mode, r)
}

// Copy implements copy_file_range(2): it copies n bytes from offset off of one file to offset at of
// another, which then share these bytes. It returns the number of bytes copied, which may be less
// than n. Kind Unsupported means that the caller should read and write the bytes instead.
func (f Files) Copy(ctx context.Context, from Source, off int64, to File, at, n int64) (int64, error) {
	_, err := f.regularFileFID(ctx, "copy", to.Ino)
	switch {
	case err != nil:
	case off > lcfs.MaxFileSize: // no file has bytes there, and the end could overflow
		return 0, nil
	case from.Extents == nil:
		err = f.checkFile(ctx, "copy", from.Ino, from.FID)
	case from.FID == lcfs.FID{}:
		err = lcfs.Errorf("copy", lcfs.Invalid, "the source has no FID")
	}
	if err != nil {
		return 0, err
	}
	ctx, err = f.gate.admitChange(ctx)
	if err != nil {
		return 0, err
	}
	return f.operations.Copy(ctx, from, off, to, at, n)
}

// FlushFile is for each close(2). It reports lost data, and makes the file's data visible to the
// next open on any mount.
func (f Files) FlushFile(ctx context.Context, file File) error {
	return flushIfOpened(ctx, file, f.operations.FlushFile)
}

// FsyncFile makes a file's content, attributes and names durable, or reports their loss.
func (f Files) FsyncFile(ctx context.Context, file File) error {
	return flushIfOpened(ctx, file, f.operations.FsyncFile)
}

// FsyncDir makes all changes of names and attributes durable, in all directories. It reports
// earlier losses of file, and any loss that occurs while it waits.
func (f Files) FsyncDir(ctx context.Context, file File) error {
	return flushIfOpened(ctx, file, f.operations.FsyncDir)
}

func flushIfOpened(ctx context.Context, file File, flush func(context.Context, File) error) error {
	if file.Heard == nil {
		return lcfs.Errorf("flush", lcfs.Invalid, "inode %d was not opened in this volume", file.Ino)
	}
	return flush(ctx, file)
}
