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
func (v *Volume) CreateTop(ctx context.Context, parent lcfs.Ino, name string, mode uint32, who Caller,
	id lcfs.ProjectID, session uint64) error {
	return v.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
		if tx.Session() != session {
			return lcfs.Errorf("create project", lcfs.Fenced, "the mount's session has ended meanwhile")
		}
		n, err := newNamedInode(tx, parent, name, meta.TypeDir|mode&modeBits, 0, 0, who)
		if err == nil {
			tx.Edit(n).Quota = lcfs.Ino(id)
		}
		return err
	})
}

// Project returns the project that the file was in at the open, or 0 after Reopen.
func (f *File) Project() lcfs.ProjectID { return f.project }

// FindProject returns the project of an inode that the kernel has just looked up, or 0 if the inode
// cannot be read.
func (v *Volume) FindProject(ctx context.Context, ino lcfs.Ino) lcfs.ProjectID {
	rec, _ := ReadRecord(ctx, v.db.Peek, ino)
	return rec.Project()
}
