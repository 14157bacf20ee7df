package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// crossing is an inode that a rename takes from one directory into the project of another.
type crossing struct{ n, from, to *metadata.Node }

// listCrossings returns the inodes that a rename takes across a border. n has the old name in src,
// and old has the new name in dst, or is nil. Kind CrossDomain: one of them cannot cross.
func (r *renaming) listCrossings(src, n, dst, old *metadata.Node) (list []crossing, err error) {
	if !r.across {
		return nil, nil
	}
	if list = []crossing{{n, src, dst}}; r.flags == RenameExchange {
		list = append(list, crossing{old, dst, src})
	}
	for _, c := range list {
		if err := metadata.CheckCrossing(c.from, c.n); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// renameAcrossProjects runs change, the transaction of a rename that has met a border. The masters
// may refuse it, so it waits for them even under write leases.
func (v *Volume) renameAcrossProjects(ctx context.Context, r *renaming, change func(*metadata.Tx) error) error {
	r.across = true
	var files []lcfs.Ino
	var targets []lcfs.ProjectID
	err := v.db.View(ctx, func(tx *metadata.Tx) error {
		src, n, dst, old, err := r.resolve(tx)
		if err != nil {
			return err
		}
		list, err := r.listCrossings(src, n, dst, old)
		for _, c := range list {
			if targets = append(targets, c.to.Rec.Project()); c.n.Rec.IsFile() {
				files = append(files, c.n.Rec.Ino)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	// The dirty bytes must be committed before the masters weigh the file. Programs may go on
	// writing, and close the file: the handle keeps the record of where these bytes were accepted.
	for _, ino := range files {
		if err := v.db.Open(ctx, ino); lcfs.KindOf(err) == lcfs.Stale {
			continue // another mount has removed the file, as change will find
		} else if err != nil {
			return err
		}
		defer func() {
			v.db.NoteMove(ino)
			_ = v.data.WriteOut(ctx, ino) // the programs of the file learn of a loss
			v.releaseHandle(ino)
		}()
		if err := v.data.WriteOut(ctx, ino); err != nil {
			return err
		}
	}
	try := func() error { return v.db.ChangeAndWait(ctx, change) }
	if v.quotas.rooms == nil {
		return try()
	}
	return v.quotas.rooms.MoveInto(ctx, targets, try)
}
