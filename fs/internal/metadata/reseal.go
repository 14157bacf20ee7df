package metadata

import (
	"context"
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// Limits for one command of ResealInode. They are far below the limits of a command, because
// programs that use these inodes wait for it.
const (
	// names of maximum length, with the records of their inodes, still fit into one command
	renewNames   = 200
	renewWindows = 8 // all their extents must be in memory
)

// resealer reseals one inode.
type resealer struct {
	v   *DB
	ino lcfs.Ino
	to  uint32 // target epoch; if the key has changed again, rows get a later epoch
}

// ResealInode reseals an inode and all its metadata rows, if the record is older than epoch. File
// data keeps its key. ResealInode makes many small changes that programs do not notice. Each change
// leaves the inode consistent, so the work may stop at any point. An inode that no longer exists is
// no error.
func (v *DB) ResealInode(ctx context.Context, ino lcfs.Ino, epoch uint32) error {
	r := &resealer{v: v, ino: ino, to: epoch}
	old, dir, err := r.inspectInode(ctx)
	if old {
		defer r.evictResealedRows()
	}
	if dir && old {
		err = r.resealNames(ctx)
	}
	for more := old; more && err == nil; {
		more, err = r.resealRemainingRows(ctx)
	}
	if lcfs.KindOf(err) == lcfs.Stale {
		return nil
	}
	return err
}

func (r *resealer) inspectInode(ctx context.Context) (old, dir bool, err error) {
	err = r.v.View(ctx, func(tx *Tx) error {
		n, err := tx.Inode(r.ino)
		if err != nil {
			return err
		}
		if now := r.v.ring.Write(n.Rec.D); now < r.to {
			return lcfs.Errorf("seal again", lcfs.Invalid, "this mount writes under epoch %d, not yet %d", now, r.to)
		}
		old, dir = n.Rec.E < r.to, n.Rec.IsDir()
		return nil
	})
	return old, dir, err
}

// changeAndWait calls ChangeAndWait, unless ctx has ended.
func (r *resealer) changeAndWait(ctx context.Context, fn func(*Tx) error) error {
	if err := ctx.Err(); err != nil {
		return lcfs.E("seal again", lcfs.Interrupted, err)
	}
	return r.v.ChangeAndWait(ctx, fn)
}

func (r *resealer) isOldKey(k *seal.Keys) bool { return epochOf(k) < r.to }

// resealNames reseals the names of a directory in one pass over its pages. Other mounts may change
// the directory meanwhile, but cannot add a name under an old key: after the first change here, the
// masters refuse changes that were in flight, and a mount that has seen that first change also has
// the new key.
func (r *resealer) resealNames(ctx context.Context) error {
	err := r.changeAndWait(ctx, func(tx *Tx) error {
		dir, err := tx.Dir(r.ino)
		if err == nil {
			tx.Edit(dir)
		}
		return err
	})
	if err != nil {
		return err
	}
	for p := (resealCursor{more: true}); p.more; {
		p.read = false
		err := r.v.View(ctx, func(tx *Tx) error {
			if _, err := tx.Dir(r.ino); err != nil || p.read {
				return err
			}
			return tx.requestFetch(func(ctx context.Context) error { return r.fetchNextPage(ctx, &p) })
		})
		for len(p.old) > 0 && err == nil {
			part := p.old[:min(len(p.old), renewNames)]
			p.old = p.old[len(part):]
			err = r.changeAndWait(ctx, func(tx *Tx) error { return r.resealEntries(tx, part) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// resealCursor is the position of resealNames in a directory.
type resealCursor struct {
	read  bool
	more  bool
	after []byte  // the last sealed name
	old   []Entry // only Name is set
}

// fetchNextPage waits until this mount's changes of the directory are applied, then reads the next
// page.
func (r *resealer) fetchNextPage(ctx context.Context, p *resealCursor) error {
	v := r.v
	return v.fetch.readWhenIdle(ctx, r.ino, func(n *Node) error {
		rows, at, err := v.fetch.getRows(ctx, &wire.Get{Inodes: []uint64{uint64(r.ino)},
			List: &wire.List{Ino: uint64(r.ino), After: p.after, Limit: pageSize}})
		if err != nil {
			return err
		}
		v.mu.Lock()
		ok, err := v.refreshNode(n, r.ino, rows, at)
		v.mu.Unlock()
		if err != nil || !ok {
			return err
		}
		all, sum := map[string]entry{}, seal.Digest{} // sum is unused: a single page cannot match the digest
		if p.after, err = v.fetch.decryptPage(n, r.ino, rows, p.after, all, &sum); err != nil {
			return err
		}
		for name, e := range all {
			if r.isOldKey(e.key) {
				p.old = append(p.old, Entry{Name: name})
			}
		}
		p.read, p.more = true, rows.More && len(rows.Dentries) > 0
		return nil
	})
}

// resealEntries replaces names with the same names under the current key. The masters require the
// records of the named inodes in the same commit.
func (r *resealer) resealEntries(tx *Tx, list []Entry) error {
	type link struct {
		name string
		n    *Node
	}
	var links []link
	err := tx.Present(r.ino, list, func(i int, n *Node) error {
		links = append(links, link{list[i].Name, n})
		return nil
	})
	if err != nil {
		return err
	}
	dir, err := tx.Dir(r.ino)
	if err != nil {
		return err
	}
	for _, l := range links {
		old := dir.names[l.name]
		if !r.isOldKey(old.key) {
			continue
		}
		e, err := tx.sealEntry(dir, l.name, l.n)
		if err != nil {
			return err
		}
		tx.Edit(dir)
		tx.Edit(l.n)
		dir.sums.Rows.Sub(old.digestTerm(dir.Rec.FID))
		dir.sums.Rows.Add(e.digestTerm(dir.Rec.FID))
		tx.putNameChange(dir, l.name, old.Dentry, e.Dentry)
		dir.names[l.name] = e
	}
	return nil
}

// resealRemainingRows reseals as many extended attributes and windows as suit one command. When
// none is left, it reseals the record.
func (r *resealer) resealRemainingRows(ctx context.Context) (more bool, err error) {
	err = r.changeAndWait(ctx, func(tx *Tx) error {
		more = false
		n, err := tx.Inode(r.ino)
		if err != nil || n.Rec.E >= r.to {
			return err
		}
		key, err := r.v.ring.Keys(n.Rec.D, r.to)
		if err != nil {
			return err
		}
		xattrs, left, err := r.xattrsWithOldKeys(tx, n)
		if err != nil {
			return err
		}
		windows, others, err := r.windowsWithOldKeys(tx, n)
		if err != nil {
			return err
		}
		for _, i := range windows {
			tx.editWindowDigest(n, i)
		}
		if more = left || others; more {
			return r.resealXattrs(tx, n, xattrs)
		}
		return r.resealRecord(tx, n, key, xattrs)
	})
	return more, err
}

// resealXattrs rewrites extended attributes, and the target of a symbolic link, with their current
// values.
func (r *resealer) resealXattrs(tx *Tx, n *Node, xattrs map[string]xattr) error {
	for name, x := range maps.Clone(xattrs) { // xattrs may be n.xattrs, which SetXattr changes
		kind := seal.ValueXattr
		if name == "" {
			kind = seal.ValueSymlink
		}
		if err := tx.SetXattr(n, name, kind, x.value); err != nil {
			return err
		}
	}
	return nil
}

// xattrsWithOldKeys returns extended attributes that have old keys. left is true if more remain.
func (r *resealer) xattrsWithOldKeys(tx *Tx, n *Node) (old map[string]xattr, left bool, err error) {
	if _, err := tx.Xattrs(n); err != nil {
		return nil, false, err
	}
	old = map[string]xattr{}
	size := 0
	for name, x := range n.xattrs {
		if !r.isOldKey(x.key) {
			continue
		}
		if size += xattrCost + len(name) + len(x.value); size > batchBytes {
			return old, true, nil
		}
		old[name] = x
	}
	return old, false, nil
}

// windowsWithOldKeys returns windows from 1 on that have old keys. It loads their extents and the
// extents of window 0. left is true if more remain.
func (r *resealer) windowsWithOldKeys(tx *Tx, n *Node) (old []uint32, left bool, err error) {
	if !n.Rec.IsFile() {
		return nil, false, nil
	}
	if _, err := tx.Extents(n, lcfs.Range{Len: lcfs.WindowSize}); err != nil {
		return nil, false, err
	}
	for i, w := range n.windows.of {
		if i > 0 && r.isOldKey(w.key) {
			old = append(old, i)
		}
	}
	slices.Sort(old) // choose the same windows again after a fetch
	left = len(old) > renewWindows
	old = old[:min(len(old), renewWindows)]
	missing := slices.DeleteFunc(slices.Clone(old), func(i uint32) bool { return n.windows.of[i].loaded })
	if len(missing) > 0 {
		err = tx.requireWindows(n, missing...)
	}
	return old, left, err
}

// rekey moves the record, and with it the extents of window 0, to another key.
func (n *Node) rekey(k *seal.Keys) {
	n.key = k
	if w := n.windows.of[0]; w != nil {
		n.sums.Rows.Sub(w.sumExtentDigests(n.Rec.FID))
		w.key = k
		n.sums.Rows.Add(w.sumExtentDigests(n.Rec.FID))
	}
}

// evictResealedRows evicts the rows that were read only for resealing. Otherwise the rows of the
// whole volume would fill the cache.
func (r *resealer) evictResealedRows() {
	v := r.v
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[r.ino]
	if n == nil || n.gone || !n.hasNoPendingChanges() || v.opens[r.ino] != nil {
		return
	}
	none := seal.Digest{}
	if n.Rec.IsDir() && (!n.complete || n.entries > 0 && n.entries <= maxWhole) {
		n.names, n.entries, n.complete, n.kept, n.ahead = map[string]entry{}, 0, false, v.advanceClock(), dirPrefetch{}
	}
	if n.Rec.IsFile() && n.sums.Rows != none {
		n.windows, n.listed, n.known = newWindows(), false, nil
	}
	if n.sums.Xattrs != none {
		n.xattrs = nil
	}
}
