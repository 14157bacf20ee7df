package salvage

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// saveInodes fills some inodes of the plan, and gives the complete ones their names. The
// directories of these names exist.
func (k *Salvager) saveInodes(ctx context.Context, w *incident, inodes []*inode) error {
	var running sync.WaitGroup
	errs := make([]error, len(inodes))
	places := make(chan struct{}, filling)
	for i, r := range inodes {
		places <- struct{}{}
		running.Go(func() {
			defer func() { <-places }()
			if errs[i] = k.createDraft(ctx, r); errs[i] == nil {
				errs[i] = k.fillInode(ctx, r)
			}
		})
	}
	running.Wait()
	var complete []*inode
	var names []*node
	for i, r := range inodes {
		if errs[i] == nil {
			if complete = append(complete, r); !r.Rec.IsDir() {
				names = append(names, r.nodes...)
			}
		}
	}
	defer k.releaseDrafts(complete) // also after an error, as they may have got a name
	for group := range slices.Chunk(names, groupSize) {
		if err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error { return linkDrafts(tx, group) }); err != nil {
			return err
		}
	}
	for _, r := range complete {
		r.filled = true
		k.freeSavedInode(w, r)
	}
	return cmp.Or(errs...)
}

// createDraft creates the copy of an inode without a name, and holds it open. The draft of a failed
// try is used again: it has kept the file's old bytes from being erased. A directory has no draft.
func (k *Salvager) createDraft(ctx context.Context, r *inode) error {
	if r.Rec.IsDir() || r.held && r.session == k.db.Session() {
		return nil
	}
	k.releaseDrafts([]*inode{r})
	err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
		dir, err := tx.Dir(r.nodes[0].up.ino)
		if err == nil {
			err = tx.Reserve()
		}
		if err != nil {
			return err
		}
		n := tx.New(dir, newRecordLike(&r.Rec))
		if target, ok := r.Xattrs[""]; ok {
			if err := tx.SetXattr(n, "", seal.ValueSymlink, target); err != nil {
				return err
			}
		}
		tx.Hold(n)
		r.id, r.session = idOf(n), tx.Session()
		return nil
	})
	r.held = err == nil
	return err
}

// linkDrafts gives complete drafts their names. It skips a name that has an equal copy, which an
// earlier try or mount has made.
func linkDrafts(tx *metadata.Tx, group []*node) error {
	type link struct {
		name   string
		dir, n *metadata.Node
	}
	var links []link
	for _, c := range group {
		if c.inode.session != tx.Session() { // the masters may have freed a part of the draft
			return lcfs.Errorf(saving, lcfs.Busy, "the session has ended meanwhile")
		}
		n, err := tx.Inode(c.inode.ino)
		if err != nil {
			return err
		}
		dir, there, err := c.resolveName(tx, func(is *meta.Inode) bool {
			return is.Btime == n.Rec.Btime && is.Mtime == n.Rec.Mtime && is.Size == n.Rec.Size && is.Mode == n.Rec.Mode
		})
		if err == nil {
			err = tx.CheckBorder(n, dir) // a user may have moved the directory
		}
		if err != nil {
			return err
		}
		if there == nil {
			links = append(links, link{c.name, dir, n})
		}
	}
	for _, l := range links {
		ops.Touch(tx, l.dir, tx.Now(l.dir))
		if err := tx.Link(l.dir, l.name, l.n); err != nil {
			return err
		}
	}
	return nil
}

// releaseDrafts closes the drafts of some inodes. The masters free those that have no name.
func (k *Salvager) releaseDrafts(inodes []*inode) {
	for _, r := range inodes {
		if r.held {
			r.held = false
			k.db.Close(r.ino)
		}
	}
}
