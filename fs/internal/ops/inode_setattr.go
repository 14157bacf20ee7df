package ops

import (
	"context"
	"math"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// Change says which attributes SetAttr sets. A nil field leaves its attribute unchanged. Times are
// nanoseconds since 1970, or Now.
type Change struct {
	Mode, UID, GID *uint32
	Size           *int64
	Atime, Mtime   *int64
	DropPrivileges bool // clear the set-ID bits, as a write by a user other than the owner does

	isByPerson bool // see Owners.Person
}

// Now is a time that SetAttr replaces with the current time.
const Now int64 = -1 << 63

// JoinTime returns the nearest time that a Change can hold.
func JoinTime(sec, nsec int64) int64 {
	const most = math.MaxInt64/1_000_000_000 - 1 // seconds, in the year 2262
	return min(max(sec, -most), most)*1e9 + nsec
}

// SetAttr changes attributes. Kinds TooLarge, Invalid.
func (v *Volume) SetAttr(ctx context.Context, ino lcfs.Ino, c Change) (a Attr, err error) {
	_, done := inheritedChange(ctx) // with a size, the truncation is the change that counts
	if done && c.Size == nil {
		return v.GetAttr(ctx, ino)
	}
	if c.Size != nil && !done {
		if err := v.truncate(ctx, ino, *c.Size); err != nil {
			return a, err
		}
	}
	if c.Mtime != nil && v.mustCommitBeforeMtime(ctx, ino) {
		if err := v.data.WriteOut(ctx, ino); err != nil && !v.mayChangeDespite(ino, err) {
			return a, err
		}
	}
	err = v.db.Change(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err != nil {
			return err
		}
		was, err := v.attrWithHoles(tx, n)
		if err != nil {
			return err
		}
		access, err := readACL(tx, n, aclAccess)
		if err != nil {
			return err
		}
		now := tx.Now(n)
		rec := tx.Edit(n)
		if c.DropPrivileges {
			rec.Mode = withoutSetID(rec.Mode)
		}
		if c.Mode != nil {
			rec.Mode = rec.Mode&^modeBits | *c.Mode&modeBits
			if c.isByPerson {
				rec.Mode = limitModeOfPerson(rec.Mode)
			}
			if access != nil {
				if err := writeACL(tx, n, aclAccess, access.afterChmod(rec.Mode)); err != nil {
					return err
				}
			}
		}
		if c.UID != nil {
			rec.UID = *c.UID
		}
		if c.GID != nil {
			rec.GID = *c.GID
		}
		if c.Mtime != nil {
			v.data.NoteNewerMtime(ino)
		}
		setTime(&rec.Atime, c.Atime, now)
		setTime(&rec.Mtime, c.Mtime, now)
		rec.Ctime = now
		if c.Size == nil {
			completeRequest(ctx, tx, n)
		}
		a = v.attrOf(tx, n)
		a.Holes = was.Holes
		return nil
	})
	if c.Size != nil && lcfs.KindOf(err) == lcfs.NoSpace { // full masters take a cut, but no record alone
		if is, getErr := v.GetAttr(ctx, ino); getErr == nil && c.needsOnlyCut(is.Mode) {
			return is, nil
		}
	}
	return a, err
}

// needsOnlyCut reports whether a truncation does all that c asks of a file with this mode.
func (c Change) needsOnlyCut(mode uint32) bool {
	return c.Mode == nil && c.UID == nil && c.GID == nil && c.Atime == nil && (c.Mtime == nil || *c.Mtime == Now) &&
		(!c.DropPrivileges || withoutSetID(mode) == mode)
}

// mustCommitBeforeMtime reports whether a file's bytes need their commit before the file gets a
// new mtime. Otherwise other mounts, or snapshots, would see that time both without and with the
// new bytes, or a replay of the sync log would replace it.
func (v *Volume) mustCommitBeforeMtime(ctx context.Context, ino lcfs.Ino) bool {
	return !v.db.Owns(ino) || v.data.IsLogged(ino) || v.hasOnlyOverwrites(ctx, ino)
}

// hasOnlyOverwrites reports whether a file has uncommitted bytes that will not change its size.
func (v *Volume) hasOnlyOverwrites(ctx context.Context, ino lcfs.Ino) bool {
	size, _, dirty := v.data.PendingAttrs(ino)
	if !dirty {
		return false
	}
	rec, err := ReadRecord(ctx, v.db.Peek, ino)
	return err == nil && size <= rec.Size
}

func setTime(t, to *int64, now int64) {
	if to != nil && *to == Now {
		*t = now
	} else if to != nil {
		*t = *to
	}
}

// withoutSetID returns mode without the set-user-ID bit and, if the group may execute, without the
// set-group-ID bit.
func withoutSetID(mode uint32) uint32 {
	mode &^= modeSetUID
	if mode&0o010 != 0 {
		mode &^= modeSetGID
	}
	return mode
}

// MayBeSetID is false if the cached record of a file has no set-ID bit that a write would remove.
func (v *Volume) MayBeSetID(ctx context.Context, ino lcfs.Ino) bool {
	rec, err := ReadRecord(ctx, v.db.Peek, ino)
	return err != nil || withoutSetID(rec.Mode) != rec.Mode
}

// DropPrivileges removes the set-ID bits and capabilities of a file that an unprivileged user
// writes to. If the file has none, it sends no change. The kernel checks for capabilities only
// before the first write, and another mount may have set some since.
func (v *Volume) DropPrivileges(ctx context.Context, ino lcfs.Ino) (dropped bool, err error) {
	var n *metadata.Node
	var capable bool
	look := func(tx *metadata.Tx) (err error) {
		if n, err = tx.Inode(ino); err != nil {
			return err
		}
		_, err = tx.Xattr(n, capability)
		if capable = err == nil; !capable && lcfs.KindOf(err) != lcfs.NoAttr {
			return err
		}
		dropped = capable || withoutSetID(n.Rec.Mode) != n.Rec.Mode
		return nil
	}
	// check first: every write of an ordinary user comes here, and a change may have to wait
	if err := v.db.View(ctx, look); err != nil || !dropped {
		return false, err
	}
	err = v.db.Change(ctx, func(tx *metadata.Tx) error {
		if err := look(tx); err != nil || !dropped {
			return err
		}
		if capable {
			if err := tx.SetXattr(n, capability, seal.ValueXattr, nil); err != nil {
				return err
			}
		}
		now, rec := tx.Now(n), tx.Edit(n)
		rec.Mode, rec.Ctime = withoutSetID(rec.Mode), now
		return nil
	})
	return dropped, err
}
