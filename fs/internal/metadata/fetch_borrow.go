package metadata

import (
	"context"
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// MaxBorrowed limits the inodes of BorrowNames, and the names that it requests.
const MaxBorrowed = 1000

// borrowedDir has the names of a directory in another snapshot, except those that may differ.
type borrowedDir struct {
	names map[string]entry
	sum   seal.Digest // of names
	asked []entry     // the names that may differ, under all keys
}

// BorrowNames prefetches inodes of a snapshot with one request. If another snapshot has cached all
// names of a directory among them, v requests only the names that may differ: those of the inodes,
// and the directory's suspects. It copies the other names, and keeps the result if that matches
// the digest in the directory's record. So a wrong guess changes no later answer, and neither does
// an error, which is dropped. Both DBs must be of snapshots.
func (v *DB) BorrowNames(ctx context.Context, from *DB, inos []lcfs.Ino, suspects map[lcfs.Ino][]string) {
	wanted := map[lcfs.Ino]bool{}
	for _, ino := range inos {
		wanted[ino] = true
	}
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), v.isFullyCached)
	if len(missing) == 0 || len(missing) > MaxBorrowed {
		return
	}
	g, dirs := &wire.Get{}, map[lcfs.Ino]*borrowedDir{}
	for _, ino := range missing {
		g.Inodes = append(g.Inodes, uint64(ino))
		d := from.lendNames(ino, wanted, suspects[ino])
		if d == nil || len(g.Names)+len(d.asked) > MaxBorrowed {
			continue
		}
		dirs[ino] = d
		for _, e := range d.asked {
			g.Names = append(g.Names, &wire.Name{Parent: uint64(ino), Name: e.Name})
		}
	}
	rows, at, err := v.fetch.getRows(ctx, g)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil || v.installManyInodes(rows, at) != nil {
		return
	}
	v.markMissingInodesGone(missing, rows, at)
	v.completeDirs(dirs, rows.Dentries)
}

// isFullyCached reports whether the cache has an inode's record and all its names, or knows that
// the inode does not exist. It takes the lock.
func (c *cache) isFullyCached(ino lcfs.Ino) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[ino]
	if n == nil {
		return false
	}
	return n.gone || n.complete || !n.Rec.IsDir()
}

// lendNames returns nil unless the cache has all names of a directory. It takes the lock.
func (c *cache) lendNames(dir lcfs.Ino, inos map[lcfs.Ino]bool, suspects []string) *borrowedDir {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[dir]
	if n == nil || !n.complete || n.loose {
		return nil
	}
	k, err := c.rowKeysOf(&n.Rec)
	if err != nil || !n.Rec.IsDir() {
		return nil
	}
	// With at least one name, the masters refuse the request if the snapshot lacks the project.
	unsure := append([]string{"any"}, suspects...)
	for name, e := range n.names {
		if inos[e.Ino] {
			unsure = append(unsure, name)
		}
	}
	unsure = slices.Compact(slices.Sorted(slices.Values(unsure)))
	d := &borrowedDir{names: maps.Clone(n.names), sum: n.sums.Rows}
	maps.DeleteFunc(d.names, func(_ string, e entry) bool { return e.Ino == 0 })
	for _, name := range unsure {
		if e, ok := d.names[name]; ok {
			d.sum.Sub(e.digestTerm(n.Rec.FID))
		}
		delete(d.names, name)
	}
	if d.asked, err = k.sealUnderAllKeys(n.Rec.FID, unsure); err != nil {
		return nil
	}
	return d
}

// completeDirs adds the answered names to borrowed directories, and caches each directory that
// then matches its digest.
func (c *cache) completeDirs(dirs map[lcfs.Ino]*borrowedDir, dentries [][]byte) {
	answers := map[lcfs.Ino][][]byte{}
	for _, row := range dentries {
		if d, err := meta.ParseDentry(row); err == nil {
			answers[d.Parent] = append(answers[d.Parent], row)
		}
	}
	for ino, d := range dirs {
		n := c.nodes[ino]
		if n == nil || !n.Rec.IsDir() || n.busy != nil {
			continue
		}
		k, err := c.rowKeysOf(&n.Rec)
		if err != nil {
			continue
		}
		for name, e := range decryptPrefetchedNames(k, ino, n.Rec.FID, answers[ino]) {
			d.names[name] = e
			d.sum.Add(e.digestTerm(n.Rec.FID))
		}
		if d.sum == n.sums.Rows {
			n.setAllNames(d.names)
			c.newBytes.Add(int64(len(d.names) * cachedName))
		}
	}
}
