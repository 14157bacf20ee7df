package ops

import (
	"context"
	"strings"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

const (
	modeSetGID = 0o2000
	modeSetUID = 0o4000
	modeBits   = 0o7777
)

// Create creates an inode of any type except a symbolic link. mode has the type and the
// permissions. Kinds Exist, Quota.
func (v *Volume) Create(ctx context.Context, parent lcfs.Ino, name string, mode, rdev uint32, who Caller) (a Attr,
	err error) {
	if ino, ok := inheritedChange(ctx); ok {
		return v.GetAttr(ctx, ino)
	}
	err = v.createNamed(ctx, parent, name, mode, rdev, 0, who, func(tx *metadata.Tx, n *metadata.Node) error {
		a = v.attrOf(tx, n)
		return nil
	})
	return a, err
}

// CreateFile creates a regular file and opens it in one step. Between Create and Open, another
// mount could remove the file.
func (v *Volume) CreateFile(ctx context.Context, parent lcfs.Ino, name string, mode uint32, who Caller,
	appends bool) (a Attr, f File, err error) {
	if ino, ok := inheritedChange(ctx); ok {
		return v.openInheritedCreate(ctx, ino, appends)
	}
	err = v.createNamed(ctx, parent, name, mode, 0, 0, who, func(tx *metadata.Tx, n *metadata.Node) error {
		tx.Hold(n)
		a = v.attrOf(tx, n)
		return nil
	})
	if err == nil {
		f, err = v.newFile(ctx, &a, appends)
	}
	return a, f, err
}

// Symlink creates a symbolic link. Kinds Exist, NameTooLong.
func (v *Volume) Symlink(ctx context.Context, parent lcfs.Ino, name, target string, who Caller) (a Attr, err error) {
	if len(target) > lcfs.MaxSymlink {
		return a, &lcfs.Error{Op: "symlink", Kind: lcfs.NameTooLong, Ino: parent}
	}
	if ino, ok := inheritedChange(ctx); ok {
		return v.GetAttr(ctx, ino)
	}
	const mode = meta.TypeSymlink | 0o777
	cost := xattrCost("", []byte(target))
	err = v.createNamed(ctx, parent, name, mode, 0, cost, who, func(tx *metadata.Tx, n *metadata.Node) error {
		tx.Edit(n).Size = int64(len(target))
		a = v.attrOf(tx, n)
		return tx.SetXattr(n, "", seal.ValueSymlink, []byte(target))
	})
	return a, err
}

// createNamed creates an inode with a name. finish adds metadata with this cost.
func (v *Volume) createNamed(ctx context.Context, parent lcfs.Ino, name string, mode, rdev uint32, cost int64,
	who Caller, finish func(*metadata.Tx, *metadata.Node) error) error {
	return v.db.Change(ctx, func(tx *metadata.Tx) error {
		n, err := newNamedInode(tx, parent, name, mode, rdev, cost, who)
		if err != nil {
			return err
		}
		completeRequest(ctx, tx, n)
		return finish(tx, n)
	})
}

// newNamedInode creates an inode under a name that is free. cost is as in newInode, without the
// name.
func newNamedInode(tx *metadata.Tx, parent lcfs.Ino, name string, mode, rdev uint32, cost int64,
	who Caller) (*metadata.Node, error) {
	dir, n, err := tx.Resolve(parent, name)
	if err != nil {
		return nil, err
	}
	if n != nil {
		return nil, &lcfs.Error{Op: "create", Kind: lcfs.Exist, Ino: parent}
	}
	if err := checkNewName(dir, name); err != nil {
		return nil, err
	}
	if n, err = newInode(tx, dir, mode, rdev, cost+nameCost(name), who); err != nil {
		return nil, err
	}
	if err := tx.Link(dir, name, n); err != nil {
		return nil, err
	}
	Touch(tx, dir, n.Rec.Btime)
	return n, nil
}

// newInode creates an inode without a name. It applies the set-group-ID bit and the default access
// control list of dir. cost is that of the operation's other metadata.
func newInode(tx *metadata.Tx, dir *metadata.Node, mode, rdev uint32, cost int64, who Caller) (*metadata.Node, error) {
	inherited, err := readACL(tx, dir, aclDefault)
	if err != nil {
		return nil, err
	}
	if err := tx.Reserve(); err != nil {
		return nil, err
	}
	if err := tx.NeedRoom(dir, lcfs.Amount{Files: 1}); err != nil {
		return nil, err
	}
	if err := tx.SpendAllowance(dir, cost+inodeCost(mode, inherited)); err != nil {
		return nil, err
	}
	if who.UID == metadata.OwnerOfDir {
		mode = limitModeOfPerson(mode)
	}
	now := tx.Now(dir)
	rec := meta.Inode{Mode: mode, UID: who.UID, GID: who.GID, Rdev: rdev, Atime: now, Mtime: now, Ctime: now,
		Btime: now}
	if dir.Rec.Mode&modeSetGID != 0 {
		rec.GID = dir.Rec.GID
		if rec.IsDir() {
			rec.Mode |= modeSetGID
		}
	}
	if mode&meta.TypeMask == meta.TypeSymlink {
		return tx.New(dir, rec), nil
	}
	if inherited == nil {
		rec.Mode &^= who.Umask
		return tx.New(dir, rec), nil
	}
	n := tx.New(dir, rec)
	if rec.IsDir() {
		if err := writeACL(tx, n, aclDefault, inherited); err != nil {
			return nil, err
		}
	}
	return n, writeACL(tx, n, aclAccess, inherited.forNewInode(mode))
}

// Tmpfile creates and opens a file without a name. The file needs a Release. Link may give it a
// name later.
func (v *Volume) Tmpfile(ctx context.Context, parent lcfs.Ino, mode uint32, who Caller, appends bool) (a Attr, f File,
	err error) {
	if ino, ok := inheritedChange(ctx); ok {
		return v.openInheritedCreate(ctx, ino, appends)
	}
	err = v.db.ChangeUnseen(ctx, func(tx *metadata.Tx) error {
		dir, err := tx.Dir(parent)
		if err != nil {
			return err
		}
		if dir.Rec.Nlink == 0 {
			return &lcfs.Error{Op: "create", Kind: lcfs.NotPermitted, Ino: parent} // as on ext4
		}
		n, err := newInode(tx, dir, mode, 0, 0, who)
		if err != nil {
			return err
		}
		tx.Hold(n)
		holdForKernel(ctx, tx, n)
		tx.Edit(n).Flags |= metadata.FlagUnnamed
		completeRequest(ctx, tx, n)
		a = v.attrOf(tx, n)
		return nil
	})
	if err == nil {
		f, err = v.newFile(ctx, &a, appends)
	}
	return a, f, err
}

// checkNewName refuses invalid names, which the kernel never sends. It also refuses a directory
// that was removed while a program still used it.
func checkNewName(dir *metadata.Node, name string) error {
	if len(name) > lcfs.MaxName {
		return &lcfs.Error{Op: "create", Kind: lcfs.NameTooLong, Ino: dir.Rec.Ino}
	}
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
		return &lcfs.Error{Op: "create", Kind: lcfs.Invalid, Ino: dir.Rec.Ino}
	}
	if dir.Rec.Nlink == 0 {
		return &lcfs.Error{Op: "create", Kind: lcfs.NotFound, Ino: dir.Rec.Ino}
	}
	return nil
}

// Touch sets mtime and ctime of a directory whose names have changed. The kernel validates its
// cached names by these times.
func Touch(tx *metadata.Tx, n *metadata.Node, now int64) {
	rec := tx.Edit(n)
	rec.Mtime, rec.Ctime = now, now
}
