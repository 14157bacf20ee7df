package fs

import (
	"bytes"
	"context"
	"math"
	"strings"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// These types are the arguments and results of the methods of Files.
type (
	File      = ops.File
	Attr      = ops.Attr
	Caller    = ops.Caller
	Change    = ops.Change
	Source    = ops.Source
	Entry     = metadata.Entry
	DirCursor = metadata.DirCursor
)

// Files gives access to the files of a volume without the kernel. It has a method for each request
// of the kernel. A mount's operations rely on the kernel to check their arguments, so these methods
// check them first. Kind Invalid means that the kernel would never have passed such an argument.
//
// Files works on inode numbers. Most programs want [Root], which works on paths.
type Files struct {
	operations *ops.Volume
	rows       *metadata.DB
	open       *openInodes
	gate       *changeGate
}

// Files returns the volume's file operations as Go methods, for a program that uses or serves the
// files without Mount.
func (v *Volume) Files() *Files { return &Files{v.ops, v.db, &v.opened, &v.changeGate} }

// noID is the number -1 of chown(2). The kernel refuses to remove a file with such an owner.
const noID = math.MaxUint32

// Create creates an inode of any type except a symbolic link. mode is as for mknod(2), not an
// os.FileMode: without a type, it means a regular file. Kinds Exist, Quota.
func (f Files) Create(ctx context.Context, parent lcfs.Ino, name string, mode, rdev uint32, who Caller) (Attr, error) {
	if mode&meta.TypeMask == 0 {
		mode |= meta.TypeFile
	}
	if kind := mode &^ permissions; !meta.KnownType(kind) || kind == meta.TypeSymlink {
		return Attr{}, lcfs.Errorf("create", lcfs.Invalid, "the mode %#o has no type that mknod or mkdir makes", mode)
	}
	if err := checkCaller(who); err != nil {
		return Attr{}, err
	}
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return Attr{}, err
	}
	return f.operations.Create(ctx, parent, name, mode, rdev, who)
}

// permissions are the bits of a mode that chmod(2) sets.
const permissions = 0o7777

// CreateFile creates a regular file and opens it in one step. mode needs no type. The file needs a
// Release. Kinds Exist, Quota.
func (f Files) CreateFile(ctx context.Context, parent lcfs.Ino, name string, mode uint32, who Caller,
	appends bool) (Attr, File, error) {
	return f.createAndOpen(ctx, mode, who, func(ctx context.Context, mode uint32) (Attr, File, error) {
		return f.operations.CreateFile(ctx, parent, name, mode, who, appends)
	})
}

// Tmpfile is like CreateFile, for a file without a name. Link may give it a name later.
func (f Files) Tmpfile(ctx context.Context, parent lcfs.Ino, mode uint32, who Caller, appends bool) (Attr, File,
	error) {
	return f.createAndOpen(ctx, mode, who, func(ctx context.Context, mode uint32) (Attr, File, error) {
		return f.operations.Tmpfile(ctx, parent, mode, who, appends)
	})
}

func (f Files) createAndOpen(ctx context.Context, mode uint32, who Caller,
	create func(ctx context.Context, mode uint32) (Attr, File, error)) (Attr, File, error) {
	if mode&^(meta.TypeFile|permissions) != 0 {
		return Attr{}, File{}, lcfs.Errorf("create", lcfs.Invalid, "the mode %#o is not that of a regular file", mode)
	}
	if err := checkCaller(who); err != nil {
		return Attr{}, File{}, err
	}
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return Attr{}, File{}, err
	}
	a, file, err := create(ctx, mode|meta.TypeFile)
	if err == nil {
		f.open.add(openInode{ino: file.Ino}, file.FID)
	}
	return a, file, err
}

// Symlink creates a symbolic link. Kinds Exist, NameTooLong.
func (f Files) Symlink(ctx context.Context, parent lcfs.Ino, name, target string, who Caller) (Attr, error) {
	if target == "" || strings.Contains(target, "\x00") {
		return Attr{}, lcfs.Errorf("symlink", lcfs.Invalid, "the target is empty or has a zero byte")
	}
	if err := checkCaller(who); err != nil {
		return Attr{}, err
	}
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return Attr{}, err
	}
	return f.operations.Symlink(ctx, parent, name, target, who)
}

func checkCaller(who Caller) error {
	if who.UID == noID || who.GID == noID || who.Umask&^permissions != 0 {
		return lcfs.Errorf("create", lcfs.Invalid, "the owner %d:%d or the umask %#o is out of range", who.UID, who.GID,
			who.Umask)
	}
	return nil
}

// SetAttr changes attributes. The owner or group -1 changes nothing, as in chown(2). Kinds
// TooLarge, Invalid.
func (f Files) SetAttr(ctx context.Context, ino lcfs.Ino, c Change) (Attr, error) {
	for _, id := range []**uint32{&c.UID, &c.GID} {
		if *id != nil && **id == noID {
			*id = nil
		}
	}
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return Attr{}, err
	}
	return f.operations.SetAttr(ctx, ino, c)
}

// SetXattr sets an extended attribute, or removes it if value is nil. flags are those of
// setxattr(2). Kinds Exist, NoAttr, TooLarge; NoSpace if the inode has too many attributes;
// Unsupported or Invalid for a bad name.
func (f Files) SetXattr(ctx context.Context, ino lcfs.Ino, name string, value []byte, flags uint32) error {
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.SetXattr(ctx, ino, name, bytes.Clone(value), flags) // the cache keeps the slice
}

// Next reads the next entries of a directory into w, without "." and "..".
func (f Files) Next(ctx context.Context, dir lcfs.Ino, w *DirCursor) error {
	if w == nil {
		return lcfs.Errorf("list", lcfs.Invalid, "the cursor is nil")
	}
	return f.operations.Next(ctx, dir, w)
}
