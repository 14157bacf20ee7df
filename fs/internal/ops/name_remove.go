package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// Unlink removes the name of any inode except a directory. Kinds NotFound, IsDir.
func (v *Volume) Unlink(ctx context.Context, parent lcfs.Ino, name string) error {
	return v.removeName(ctx, "unlink", parent, name, func(n *metadata.Node) error {
		if n.Rec.IsDir() {
			return &lcfs.Error{Op: "unlink", Kind: lcfs.IsDir, Ino: n.Rec.Ino}
		}
		return nil
	})
}

// Rmdir removes an empty directory. Kinds NotFound, NotDir, NotEmpty.
func (v *Volume) Rmdir(ctx context.Context, parent lcfs.Ino, name string) error {
	return v.removeName(ctx, "rmdir", parent, name, checkEmptyDir)
}

func checkEmptyDir(n *metadata.Node) error {
	if !n.Rec.IsDir() {
		return &lcfs.Error{Op: "rmdir", Kind: lcfs.NotDir, Ino: n.Rec.Ino}
	}
	if !n.Empty() {
		return &lcfs.Error{Op: "rmdir", Kind: lcfs.NotEmpty, Ino: n.Rec.Ino}
	}
	return nil
}

func (v *Volume) removeName(ctx context.Context, op string, parent lcfs.Ino, name string,
	may func(*metadata.Node) error) error {
	if _, ok := inheritedChange(ctx); ok {
		return nil
	}
	var gone lcfs.Ino
	err := v.db.ChangeAndDropBytes(ctx, v.findDoomedFile(ctx, parent, name), func(tx *metadata.Tx) error {
		dir, n, err := resolveExisting(tx, op, parent, name)
		if err != nil {
			return err
		}
		if err := may(n); err != nil {
			return err
		}
		if err := tx.KeepBytesForOthers(n); err != nil {
			return err
		}
		now := max(tx.Now(dir), tx.Now(n))
		if err := tx.Unlink(dir, name, n); err != nil {
			return err
		}
		Touch(tx, dir, now)
		tx.Edit(n).Ctime = now
		completeRequest(ctx, tx, dir)
		holdForKernel(ctx, tx, n)
		gone = inoIfUnused(tx, n)
		return nil
	})
	if err == nil && gone != 0 {
		v.data.Forget(gone)
	}
	return err
}

// findDoomedFile returns the inode that has no name but this one, if it may have uncommitted bytes.
// Otherwise it returns 0.
func (v *Volume) findDoomedFile(ctx context.Context, parent lcfs.Ino, name string) (ino lcfs.Ino) {
	if !v.data.HasPendingBytes() {
		return 0
	}
	_ = v.db.Peek(ctx, func(tx *metadata.Tx) error { // the removal gets the same error
		_, n, err := tx.Resolve(parent, name)
		if err == nil && n != nil && n.Rec.Nlink == 1 {
			ino = n.Rec.Ino
		}
		return err
	})
	return ino
}

// inoIfUnused returns the number of an inode that has neither name nor handle, else 0.
func inoIfUnused(tx *metadata.Tx, n *metadata.Node) lcfs.Ino {
	if n.Rec.Nlink == 0 && tx.Opens(n.Rec.Ino) == 0 {
		return n.Rec.Ino
	}
	return 0
}
