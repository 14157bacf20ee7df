package meta

import (
	"slices"

	"lcfs/pkg/lcfs"
)

// WithoutFreed returns the Commit without its changes of inodes that no longer exist, and the
// numbers of these inodes. No path leads to such a change, so the rest may take effect without it.
// An inode stays in the Commit if one of the Commit's names refers to it, or lies in it.
func (c *Commit) WithoutFreed(rows Rows) (rest *Commit, freed []lcfs.Ino) {
	named, out := map[lcfs.Ino]bool{}, map[lcfs.Ino]bool{}
	for _, d := range slices.Concat(c.Removed, c.Dentries) {
		named[d.Parent], named[d.Ino] = true, true
	}
	for i := range c.Inodes {
		if n := &c.Inodes[i]; n.V > 1 && !named[n.Ino] && !out[n.Ino] && rows.Get(Inodes.Key(n.Ino)) == nil {
			out[n.Ino], freed = true, append(freed, n.Ino)
		}
	}
	if freed == nil {
		return c, nil
	}
	ofXattr := func(x Xattr) bool { return out[x.Ino] }
	return &Commit{Chunks: c.Chunks, Removed: c.Removed, Dentries: c.Dentries,
		Inodes:  filterRows(c.Inodes, func(n Inode) bool { return out[n.Ino] }),
		Cut:     filterRows(c.Cut, func(k ExtentKey) bool { return out[k.Ino] }),
		Extents: filterRows(c.Extents, func(e FileExtent) bool { return out[e.Ino] }),
		Windows: filterRows(c.Windows, func(w Window) bool { return out[w.Ino] }),
		Xattrs:  filterRows(c.Xattrs, ofXattr),
		Unset:   filterRows(c.Unset, ofXattr),
	}, freed
}

func filterRows[T any](rows []T, drop func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(rows), drop)
}
