package metadata

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// RenewSmall reseals many inodes with one command. It returns the inodes that need ResealInode
// instead: directories with names, large files, and inodes that are in use.
func (v *DB) RenewSmall(ctx context.Context, inos []lcfs.Ino, epoch uint32) (left []lcfs.Ino, err error) {
	if err := v.fetch.fetchInodes(ctx, inos...); err != nil {
		return nil, err
	}
	if err := v.fetch.fetchSmallInodeRows(ctx, inos); err != nil {
		return nil, err
	}
	r := &resealer{v: v, to: epoch}
	err = r.changeAndWait(ctx, func(tx *Tx) error {
		left = nil
		size := 0
		for _, ino := range inos {
			n := v.nodes[ino]
			if n != nil && n.gone && n.hasNoPendingChanges() || n != nil && n.Rec.E >= epoch {
				continue
			}
			if !n.fitsSharedReseal() || !tx.isCurrent(n) {
				left = append(left, ino)
				continue
			}
			key, err := v.ring.Keys(n.Rec.D, epoch)
			if err != nil {
				return err
			}
			for name, x := range n.xattrs {
				size += xattrCost + len(name) + len(x.value)
			}
			if size > batchBytes {
				left = append(left, ino)
				continue
			}
			if err := r.resealRecord(tx, n, key, n.xattrs); err != nil {
				return err
			}
		}
		return nil
	})
	for _, r.ino = range inos {
		r.evictResealedRows()
	}
	return left, err
}

// fitsSharedReseal reports whether all rows of an inode are cached, and few enough to share a
// command.
func (n *Node) fitsSharedReseal() bool {
	switch {
	case n == nil || n.gone || !n.hasNoPendingChanges() || n.xattrs == nil:
		return false
	case n.Rec.IsDir():
		return n.complete && n.entries == 0
	case n.Rec.IsFile():
		return n.listed && len(n.windows.of) <= 1 && n.Rec.Flags&FlagWindows == 0
	}
	return true
}

// fetchSmallInodeRows fetches the extents and extended attributes of small inodes with one request.
// It skips rows that fail verification: ResealInode fetches them again and reports the error.
func (f *fetcher) fetchSmallInodeRows(ctx context.Context, inos []lcfs.Ino) error {
	g := &wire.Get{}
	f.cache.mu.Lock()
	for _, ino := range inos {
		n := f.cache.nodes[ino]
		if n == nil || n.gone || !n.hasNoPendingChanges() {
			continue
		}
		extents, xattrs := n.canPrefetchExtents(), n.xattrs == nil
		if extents {
			g.Windows = append(g.Windows, &wire.WindowRef{Ino: uint64(ino)})
		}
		if xattrs {
			g.Xattrs = append(g.Xattrs, uint64(ino))
		}
		if extents || xattrs {
			g.Inodes = append(g.Inodes, uint64(ino))
		}
	}
	f.cache.mu.Unlock()
	if len(g.Inodes) == 0 {
		return nil
	}
	rows, _, err := f.getRows(ctx, g)
	if err != nil {
		return err
	}
	xattrs := map[lcfs.Ino][][]byte{}
	for _, b := range rows.Xattrs {
		if row, err := meta.ParseXattr(b); err == nil {
			xattrs[row.Ino] = append(xattrs[row.Ino], b)
		}
	}
	files := make([]lcfs.Ino, len(g.Windows))
	for i, w := range g.Windows {
		files[i] = lcfs.Ino(w.Ino)
	}
	f.cachePrefetchedExtents(files, extentsByFile(rows))
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	versions := recordVersionsIn(rows)
	for _, ino := range g.Xattrs {
		n := f.cache.nodes[lcfs.Ino(ino)]
		if n != nil && !n.gone && n.hasNoPendingChanges() && n.xattrs == nil && n.Rec.V == versions[n.Rec.Ino] {
			_ = n.installXattrs(f.cache, &wire.Rows{Xattrs: xattrs[n.Rec.Ino]})
		}
	}
	return nil
}

// resealRecord reseals the given extended attributes, then the record and window 0, which shares
// the record's key.
func (r *resealer) resealRecord(tx *Tx, n *Node, key *seal.Keys, xattrs map[string]xattr) error {
	if err := r.resealXattrs(tx, n, xattrs); err != nil {
		return err
	}
	tx.Edit(n).E = r.to
	n.rekey(key)
	return nil
}

// recordVersionsIn returns the versions of all records in an answer.
func recordVersionsIn(rows *wire.Rows) map[lcfs.Ino]uint64 {
	versions := make(map[lcfs.Ino]uint64, len(rows.Inodes))
	for _, b := range rows.Inodes {
		if rec, err := meta.ParseInode(b); err == nil {
			versions[rec.Ino] = rec.V
		}
	}
	return versions
}
