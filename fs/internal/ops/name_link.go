package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// soonDurable is the most uncommitted data, in bytes, with which a file gets a promised name. Other
// operations may have to wait until that data is durable.
const soonDurable = 1 << 20

// Link gives an inode another name. After a crash, the name either does not exist or has at least
// the data written before Link. Kinds Exist, NotPermitted (directories), CrossDomain.
func (v *Volume) Link(ctx context.Context, ino, parent lcfs.Ino, name string) (a Attr, err error) {
	if _, ok := inheritedChange(ctx); ok {
		return v.GetAttr(ctx, ino)
	}
	if v.isSoonDurable(ino) {
		a, promised, err := v.promiseLink(ctx, ino, parent, name)
		if promised || err != nil {
			return a, err
		}
	}
	if err := v.makeContentDurable(ctx, ino); err != nil {
		return a, err
	}
	err = v.db.Change(ctx, func(tx *metadata.Tx) error {
		dir, n, err := resolveForLink(tx, ino, parent, name)
		if err == nil && n.HoldsUnnamedBytes() { // if the name were lost, the bytes would go with it
			err = tx.BypassJournal()
		}
		if err != nil {
			return err
		}
		if err := tx.SpendAllowance(dir, nameCost(name)); err != nil {
			return err
		}
		now := max(tx.Now(dir), tx.Now(n))
		Touch(tx, dir, now)
		if err := addName(tx, dir, name, n, now); err != nil {
			return err
		}
		completeRequest(ctx, tx, n)
		a = v.attrOf(tx, n)
		return nil
	})
	return a, err
}

// resolveForLink returns the directory and the inode for a link, and checks that the link is
// allowed.
func resolveForLink(tx *metadata.Tx, ino, parent lcfs.Ino, name string) (dir, n *metadata.Node, err error) {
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
		if err = checkNewName(dir, name); err == nil {
			err = tx.CheckBorder(n, dir)
		}
	}
	return dir, n, err
}

// addName gives an inode another name. at is the time of the change.
func addName(tx *metadata.Tx, dir *metadata.Node, name string, n *metadata.Node, at int64) error {
	if err := tx.Link(dir, name, n); err != nil {
		return err
	}
	rec := tx.Edit(n)
	rec.Ctime, rec.Flags = max(rec.Ctime, at), rec.Flags&^metadata.FlagUnnamed
	return nil
}

// isSoonDurable reports whether Link may promise a file its name: the file has a little uncommitted
// data, and no loss that Link must report.
func (v *Volume) isSoonDurable(ino lcfs.Ino) bool {
	_, _, dirty := v.data.PendingAttrs(ino)
	return dirty && v.data.PendingBytes(ino) <= soonDurable && v.mayCommitLater(ino) &&
		v.losses.UnreportedLoss(ino) == nil
}

// promiseLink answers Link before the file's bytes are durable, and creates the name once they are.
// promised is false if Link must wait for the bytes.
func (v *Volume) promiseLink(ctx context.Context, ino, parent lcfs.Ino, name string) (a Attr, promised bool,
	err error) {
	var p *metadata.Promise
	err = v.db.ChangeUnseen(ctx, func(tx *metadata.Tx) error {
		dir, n, err := resolveForLink(tx, ino, parent, name)
		if err != nil || n.HoldsUnnamedBytes() {
			return err
		}
		if err := tx.SpendAllowance(dir, nameCost(name)); err != nil {
			return err
		}
		if p = tx.PromiseName(dir, name, n); p == nil {
			return nil
		}
		now := max(tx.Now(dir), tx.Now(n))
		Touch(tx, dir, now)
		a = v.attrOf(tx, n)
		a.Nlink++
		a.Ctime = now
		p.Completes(handover.NoteOf(ctx), now)
		return nil
	})
	if err != nil || p == nil {
		return a, false, err
	}
	go v.keepPromise(p)
	return a, true, nil
}

// keepPromise creates a promised name once the file's bytes are durable.
func (v *Volume) keepPromise(p *metadata.Promise) {
	err := v.data.Flush(v.running, p.Ino)
	gone := p.Keep(v.running, err, func(tx *metadata.Tx) error {
		if _, n, err := tx.Resolve(p.Dir, p.Name); err != nil || n != nil && n.Rec.Ino == p.Ino {
			return err // nil: the previous process has created the name
		}
		dir, n, err := resolveForLink(tx, p.Ino, p.Dir, p.Name)
		if err != nil {
			return err
		}
		return addName(tx, dir, p.Name, n, p.At)
	})
	if gone {
		v.data.Forget(p.Ino)
	}
}
