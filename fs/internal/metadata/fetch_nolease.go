package metadata

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// GetWithoutLease returns committed rows, and recalls no lease. It neither verifies nor caches the
// rows. They lack pending changes, but not those of the previous process.
func (v *DB) GetWithoutLease(ctx context.Context, g *wire.Get) (*wire.Rows, error) {
	if settled := v.journal.inherited.settled; settled != nil {
		if err := awaitChannel(ctx, settled); err != nil {
			return nil, err
		}
	}
	g.NoLease = true
	return v.master.Get(ctx, g)
}

// CachedRecord returns the record of an inode as the cache has it, which may be old, or else the
// zero value. A pending change counts as a further version.
func (v *DB) CachedRecord(ino lcfs.Ino) meta.Inode {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	if n == nil || n.gone {
		return meta.Inode{}
	}
	rec := n.Rec
	if n.batch != nil {
		rec.V++
	}
	return rec
}

// CachedHome returns the Home of an inode, or 0 if the cache lacks the inode.
func (v *DB) CachedHome(ino lcfs.Ino) lcfs.Ino {
	v.mu.Lock()
	defer v.mu.Unlock()
	if n := v.nodes[ino]; n != nil {
		return n.Rec.Home()
	}
	return 0
}

// CachedXattr is like CachedRecord, for an extended attribute. The value is nil if the inode has no
// such attribute. The caller must not change it.
func (v *DB) CachedXattr(ino lcfs.Ino, name string) (value []byte, isCached bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	if n == nil || n.xattrs == nil {
		return nil, false
	}
	return n.xattrs[name].value, true
}
