package fs

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Lookup finds a name in a directory. Kind NotFound.
func (f Files) Lookup(ctx context.Context, parent lcfs.Ino, name string) (Attr, error) {
	return f.operations.Lookup(ctx, parent, name)
}

// GetAttr returns the attributes of an inode.
func (f Files) GetAttr(ctx context.Context, ino lcfs.Ino) (Attr, error) {
	return f.operations.GetAttr(ctx, ino)
}

// Attrs returns the attributes of many inodes at once. The result omits inodes that are gone.
func (f Files) Attrs(ctx context.Context, inos []lcfs.Ino) (map[lcfs.Ino]Attr, error) {
	return f.operations.Attrs(ctx, inos)
}

// Readlink returns the target of a symbolic link. Kind Invalid for any other inode.
func (f Files) Readlink(ctx context.Context, ino lcfs.Ino) ([]byte, error) {
	return f.operations.Readlink(ctx, ino)
}

// List returns all entries of a directory, without "." and "..", and its parent.
func (f Files) List(ctx context.Context, dir lcfs.Ino) (list []Entry, parent lcfs.Ino, err error) {
	return f.operations.List(ctx, dir)
}

// Present returns the current attributes for a part of a directory's entries. Ino is 0 for a name
// that no longer exists, and a damaged inode has no Mode.
func (f Files) Present(ctx context.Context, dir lcfs.Ino, part []Entry) ([]Attr, error) {
	return f.operations.Present(ctx, dir, part)
}

// GetXattr returns an extended attribute. Kinds NoAttr; Unsupported or Invalid for a bad name.
func (f Files) GetXattr(ctx context.Context, ino lcfs.Ino, name string) ([]byte, error) {
	return f.operations.GetXattr(ctx, ino, name)
}

// ListXattr returns the names of all extended attributes.
func (f Files) ListXattr(ctx context.Context, ino lcfs.Ino) ([]string, error) {
	return f.operations.ListXattr(ctx, ino)
}

// HasHoles reports whether a file had holes when it was last looked up.
func (f Files) HasHoles(ctx context.Context, ino lcfs.Ino) (bool, error) {
	return f.operations.HasHoles(ctx, ino)
}

// Seek finds the next data or hole at or after off, like lseek(2) with SEEK_DATA and SEEK_HOLE.
// Kind RangeInvalid means that there is none.
func (f Files) Seek(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error) {
	return f.operations.Seek(ctx, ino, off, hole)
}

// StatFS returns the capacity and free space of the cluster. If the masters do not answer before
// ctx ends, it returns their last answer.
func (f Files) StatFS(ctx context.Context) (*wire.StatFSReply, error) {
	return f.operations.StatFS(ctx)
}

// StatFSOf is like StatFS, within the quotas of an inode's project.
func (f Files) StatFSOf(ctx context.Context, ino lcfs.Ino) (*wire.StatFSReply, error) {
	return f.operations.StatFSOf(ctx, ino)
}
