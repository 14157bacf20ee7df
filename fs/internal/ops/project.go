package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// CreateTop creates the top directory of a new project, as Create would, and waits for the masters.
// session is the value of metadata.DB.Session from before the masters gave the number, which ends
// with that session. Kinds Exist, Limit (projects lie too deep), Fenced.
func CreateTop(ctx context.Context, v *Volume, parent lcfs.Ino, name string, mode uint32, who Caller,
	id lcfs.ProjectID, session uint64) error {
	return v.names.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
		if tx.Session() != session {
			return lcfs.Errorf("create project", lcfs.Fenced, "the mount's session has ended meanwhile")
		}
		dir, n, err := tx.Resolve(parent, name)
		if err != nil {
			return err
		}
		if n != nil {
			return &lcfs.Error{Op: "create", Kind: lcfs.Exist, Ino: parent}
		}
		if err := vacant(dir, name); err != nil {
			return err
		}
		if n, err = newInode(tx, dir, meta.TypeDir|mode&modeBits, 0, who); err != nil {
			return err
		}
		tx.Edit(n).Quota = lcfs.Ino(id)
		if err := tx.Link(dir, name, n); err != nil {
			return err
		}
		Touch(tx, dir, n.Rec.Btime)
		return nil
	})
}
