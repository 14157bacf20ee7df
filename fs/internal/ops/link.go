package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// soonDurable is how much of a file may wait to be written when link promises it a name: others may
// have to wait for that long.
const soonDurable = 1 << 20

// Link gives an inode another name. After a crash that has the file as it is now, or is not there.
// Kinds Exist, NotPermitted (directories).
func (v *Volume) Link(ctx context.Context, ino, parent lcfs.Ino, name string) (a Attr, err error) {
	if v.isSoonDurable(ino) {
		a, promised, err := v.promise(ctx, ino, parent, name)
		if promised || err != nil {
			return a, err
		}
	}
	if err := v.whole(ctx, ino); err != nil {
		return a, err
	}
	err = v.names.Change(ctx, func(tx *metadata.Tx) error {
		dir, n, err := linkable(tx, ino, parent, name)
		if err != nil {
			return err
		}
		now := max(tx.Now(dir), tx.Now(n))
		touch(tx, dir, now)
		if err := addName(tx, dir, name, n, now); err != nil {
			return err
		}
		a = v.attr(tx, n)
		return nil
	})
	return a, err
}

// linkable finds a directory and the inode that is to get a free name there.
func linkable(tx *metadata.Tx, ino, parent lcfs.Ino, name string) (dir, n *metadata.Node, err error) {
	if n, err = tx.Inode(ino); err != nil {
		return nil, nil, err
	}
	dir, old, err := tx.Resolve(parent, name)
	switch {
	case err != nil:
	case old != nil:
		err = &lcfs.Error{Op: "link", Kind: lcfs.Exist, Ino: parent}
	case n.Rec.IsDir():
		err = &lcfs.Error{Op: "link", Kind: lcfs.NotPermitted, Ino: ino}
	case n.Rec.Nlink == 0 && n.Rec.Flags&metadata.FlagUnnamed == 0:
		err = &lcfs.Error{Op: "link", Kind: lcfs.NotFound, Ino: ino}
	default:
		err = vacant(dir, name)
	}
	return dir, n, err
}

// addName gives an inode another name, at a time.
func addName(tx *metadata.Tx, dir *metadata.Node, name string, n *metadata.Node, at int64) error {
	if err := tx.Link(dir, name, n); err != nil {
		return err
	}
	rec := tx.Edit(n)
	rec.Ctime, rec.Flags = max(rec.Ctime, at), rec.Flags&^metadata.FlagUnnamed
	return nil
}

// isSoonDurable reports whether a file has a few bytes that are not durable yet, and no loss of
// which link has to tell.
func (v *Volume) isSoonDurable(ino lcfs.Ino) bool {
	_, _, dirty := v.data.Pending(ino)
	return dirty && v.data.PendingBytes(ino) <= soonDurable && v.mayCommitLater(ino) && v.losses.Untold(ino) == nil
}

// promise answers link before the file's bytes are durable, and makes the name when they are. It is
// false if link has to wait for them.
func (v *Volume) promise(ctx context.Context, ino, parent lcfs.Ino, name string) (a Attr, promised bool, err error) {
	var p *metadata.Promise
	err = v.names.ChangeUnseen(ctx, func(tx *metadata.Tx) error {
		dir, n, err := linkable(tx, ino, parent, name)
		if err != nil {
			return err
		}
		if p = metadata.NewPromise(tx, dir, name, n); p == nil {
			return nil
		}
		now := max(tx.Now(dir), tx.Now(n))
		touch(tx, dir, now)
		a = v.attr(tx, n)
		a.Nlink++
		a.Ctime = now
		return nil
	})
	if err != nil || p == nil {
		return a, false, err
	}
	go func() {
		err := v.data.Flush(v.running, ino)
		gone := p.Keep(v.running, err, func(tx *metadata.Tx) error {
			dir, n, err := linkable(tx, ino, parent, name)
			if err != nil {
				return err
			}
			return addName(tx, dir, name, n, a.Ctime)
		})
		if gone {
			v.data.Forget(ino)
		}
	}()
	return a, true, nil
}
