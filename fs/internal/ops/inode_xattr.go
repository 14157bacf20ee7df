package ops

import (
	"context"
	"strings"

	"lcfs/fs/internal/metadata"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// xattrs reads and changes extended attributes, including access control lists.
type xattrs struct{ xattrReader }

// xattrReader is the read-only part of xattrs.
type xattrReader struct{ db *metadata.DB }

// checkXattrName checks the name of an extended attribute. Kinds Unsupported (a namespace other
// than user, trusted and security), Invalid.
func checkXattrName(name string) error {
	space, rest, _ := strings.Cut(name, ".")
	switch {
	case space != "user" && space != "trusted" && space != "security":
		return lcfs.E("attribute", lcfs.Unsupported, nil)
	case rest == "":
		return lcfs.E("attribute", lcfs.Invalid, nil)
	}
	return nil
}

// GetXattr returns an extended attribute. Kinds NoAttr; Unsupported or Invalid for a bad name.
func (x *xattrReader) GetXattr(ctx context.Context, ino lcfs.Ino, name string) (value []byte, err error) {
	if isDigest(name) {
		return x.computeDigest(ctx, ino, name)
	}
	if err := checkXattrName(name); err != nil && !isACL(name) {
		return nil, err
	}
	view := x.db.View
	if isACL(name) {
		// the kernel has just read the inode, and asks for its lists at every access by a user
		// other than the owner
		view = x.db.Peek
	}
	err = view(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil && isACL(name) && n.Rec.Flags&aclFlag(name) == 0 {
			return &lcfs.Error{Op: "get attribute", Kind: lcfs.NoAttr, Ino: ino}
		}
		if err == nil {
			value, err = tx.Xattr(n, name)
		}
		return err
	})
	return value, err
}

// ListXattr returns the names of all extended attributes.
func (x *xattrReader) ListXattr(ctx context.Context, ino lcfs.Ino) (list []string, err error) {
	view := x.db.View
	if ctx.Value(afterAttrsKey{}) != nil {
		view = x.db.Peek
	}
	err = view(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			list, err = tx.Xattrs(n)
		}
		return err
	})
	return list, err
}

// GetAttrAndXattrs returns the attributes of a directory together with the names of all its
// extended attributes. The names for which withValue is true also have their values, which the
// caller must not change.
func (v *Volume) GetAttrAndXattrs(ctx context.Context, dir lcfs.Ino, withValue func(name string) bool) (
	a Attr, xattrs map[string][]byte, err error) {
	err = v.db.View(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(dir)
		if err != nil {
			return err
		}
		names, err := tx.Xattrs(n)
		if err != nil {
			return err
		}
		a, xattrs = v.attrOf(tx, n), make(map[string][]byte, len(names))
		for _, name := range names {
			xattrs[name] = nil
			if withValue(name) {
				xattrs[name], _ = tx.Xattr(n, name) // the name is in the list
			}
		}
		return nil
	})
	return a, xattrs, err
}

type afterAttrsKey struct{}

// AfterAttrs returns a context in which ListXattr trusts the record that Attrs has just fetched.
func AfterAttrs(ctx context.Context) context.Context {
	return context.WithValue(ctx, afterAttrsKey{}, true)
}

// Flags of SetXattr, as in setxattr(2).
const (
	XattrCreate  = 1
	XattrReplace = 2
)

// SetXattr sets an extended attribute, or removes it if value is nil. Kinds Exist, NoAttr,
// TooLarge; NoSpace if the inode has too many attributes; Unsupported or Invalid for a bad name.
func (x *xattrs) SetXattr(ctx context.Context, ino lcfs.Ino, name string, value []byte, flags uint32) error {
	if _, ok := inheritedChange(ctx); ok {
		return nil
	}
	return x.set(ctx, ino, name, value, flags, handover.NoteOf(ctx))
}

// set is SetXattr. note is nil if the change is only a step of its request.
func (x *xattrs) set(ctx context.Context, ino lcfs.Ino, name string, value []byte, flags uint32,
	note *handover.Note) error {
	fail := func(k lcfs.Kind) error { return &lcfs.Error{Op: "set attribute", Kind: k, Ino: ino} }
	if isACL(name) {
		return x.SetACL(ctx, ino, name, value, false)
	}
	if err := checkXattrName(name); err != nil {
		return err
	}
	if len(value) > lcfs.MaxXattr {
		return fail(lcfs.TooLarge)
	}
	return x.db.Change(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err != nil {
			return err
		}
		_, err = tx.Xattr(n, name)
		exists := err == nil
		switch {
		case err != nil && lcfs.KindOf(err) != lcfs.NoAttr:
			return err
		case exists && flags&XattrCreate != 0:
			return fail(lcfs.Exist)
		case !exists && (flags&XattrReplace != 0 || value == nil):
			return fail(lcfs.NoAttr)
		case len(value) > n.XattrRoom(name):
			return fail(lcfs.NoSpace)
		}
		if err := spendOnXattr(tx, n, name, xattrCost(name, value)); err != nil {
			return err
		}
		now := tx.Now(n)
		if err := tx.SetXattr(n, name, seal.ValueXattr, value); err != nil {
			return err
		}
		tx.Edit(n).Ctime = now
		tx.CompleteRequest(note, ino)
		return nil
	})
}

// SetACL sets an access control list, or removes it if value is nil. With dropGroup, an access
// list clears the set-group-ID bit. A default list never does, although the kernel asks for that.
// Kinds Invalid, TooLarge.
func (x *xattrs) SetACL(ctx context.Context, ino lcfs.Ino, name string, value []byte, dropGroup bool) error {
	if !isACL(name) {
		return lcfs.Errorf("set attribute", lcfs.Invalid, "the name is not that of an access control list")
	}
	if len(value) > lcfs.MaxXattr {
		return &lcfs.Error{Op: "set attribute", Kind: lcfs.TooLarge, Ino: ino}
	}
	var a acl
	if value != nil {
		var err error
		if a, err = parseACL(value); err != nil {
			return err
		}
	}
	return x.db.Change(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err != nil {
			return err
		}
		if _, err := tx.Xattrs(n); err != nil {
			return err
		}
		if name != aclAccess || !a.fitsInMode() { // otherwise only the mode changes
			if err := spendOnXattr(tx, n, name, aclCost(name, a)); err != nil {
				return err
			}
		}
		now := tx.Now(n)
		rec := tx.Edit(n)
		rec.Ctime = now
		if dropGroup && name == aclAccess {
			rec.Mode &^= modeSetGID
		}
		return writeACL(tx, n, name, a)
	})
}

const capability = "security.capability"

// DropCapability removes the capabilities of a file (security.capability) before the file is
// changed. It costs no request if the file has none.
func (x *xattrs) DropCapability(ctx context.Context, ino lcfs.Ino) error {
	err := x.db.Peek(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			_, err = tx.Xattr(n, capability)
		}
		return err
	})
	if err == nil {
		err = x.set(ctx, ino, capability, nil, 0, nil)
	}
	if lcfs.KindOf(err) == lcfs.NoAttr {
		return nil
	}
	return err
}
