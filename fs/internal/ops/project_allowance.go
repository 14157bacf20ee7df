package ops

import (
	"context"
	"slices"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/quota"
	"lcfs/internal/allowance"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// An operation that may add metadata in a project first spends an upper bound of its cost from the
// project's allowance. Pages of mappings cannot be refused, and spend nothing. The quota of bytes
// bounds their extents, as long as no program makes holes and frees the pages' bytes again and
// again. So the calls that could do that have a cost, even if they add no row. A call that frees
// bytes may overdraw the allowance.

const (
	// extentCost is the cost of one new extent, which also splits an old one or begins a window.
	extentCost = allowance.Extent + max(allowance.Extent, allowance.Window)
	pageSize   = 4096
	joinTries  = 3 // other writers may take the room that joining has made
)

func sealedLength(name string) int {
	const siv = 16
	if name == "" {
		return 0
	}
	return siv + (len(name)+seal.NamePadding-1)/seal.NamePadding*seal.NamePadding
}

func nameCost(name string) int64 { return allowance.Name(sealedLength(name)) }

// xattrCost returns the cost of an extended attribute, or 0 if value is nil.
func xattrCost(name string, value []byte) int64 {
	if value == nil {
		return 0
	}
	return allowance.Xattr(sealedLength(name), seal.ValueOverhead+len(value))
}

// inodeCost returns the cost of a new inode that inherits a default access control list, or nil.
func inodeCost(mode uint32, inherited acl) int64 {
	lists := int64(1)
	switch mode & meta.TypeMask {
	case meta.TypeSymlink:
		lists = 0
	case meta.TypeDir:
		lists = 2
	}
	return allowance.Inode + lists*aclCost(aclDefault, inherited)
}

func aclCost(name string, a acl) int64 {
	if a == nil {
		return 0
	}
	return xattrCost(name, a.encode())
}

// spendOnXattr spends what an attribute with this cost adds to the present one. The Tx must have
// read the attributes.
func spendOnXattr(tx *metadata.Tx, n *metadata.Node, name string, cost int64) error {
	if old, err := tx.Xattr(n, name); err == nil {
		cost -= allowance.Xattr(sealedLength(name), seal.ValueOverhead+len(old))
	}
	return tx.SpendAllowance(n, cost)
}

// spendOnSize spends the cost of a new size that leaves holes for mappings to fill. Call it before
// a truncation drops dirty bytes.
func (v *Volume) spendOnSize(ctx context.Context, ino lcfs.Ino, size int64) error {
	if size == 0 {
		return nil
	}
	return v.db.Peek(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err != nil || n.Rec.Project() == 0 {
			return err
		}
		switch was, sparse := v.attrOf(tx, n).Size, n.Rec.Flags&metadata.FlagHoles != 0; {
		case size > was:
			return tx.SpendAllowance(n, extentCost)
		case size < was && size > lcfs.WindowSize && sparse:
			return tx.OverdrawAllowance(n, extentCost)
		}
		return nil
	})
}

// spendOnHole spends the cost of a fallocate that leaves holes. A hole that is shorter than a page
// and splits an extent does not count as freeing.
func spendOnHole(tx *metadata.Tx, n *metadata.Node, mode uint32, r lcfs.Range) error {
	switch {
	case mode&AllocateKeepSize == 0 && r.End() > n.Rec.Size:
		return tx.SpendAllowance(n, extentCost)
	case mode&(AllocatePunchHole|AllocateZeroRange) == 0:
		return nil
	case r.Len < pageSize:
		old, err := tx.Extents(n, r)
		if err != nil {
			return err
		}
		if len(old) == 1 && old[0].Off < r.Off && r.End() < old[0].Range().End() {
			return tx.SpendAllowance(n, extentCost)
		}
	}
	return tx.OverdrawAllowance(n, extentCost)
}

// spendOnWrite spends the cost of a write to r in a project. Kind Quota.
func (q quotas) spendOnWrite(ctx context.Context, id lcfs.ProjectID, f File, r lcfs.Range) error {
	cost := quota.Cost{Bytes: extentCost, Of: f.Ino}
	if id == 0 || r.Len == 0 || q.rooms.TrySpend(id, cost) {
		return nil
	}
	if q.rooms.IsExhausted(id, cost) {
		if free, err := q.replacesPages(ctx, f, r); free || err != nil {
			return err
		}
	}
	if ok, err := q.rooms.Spend(ctx, id, cost); ok || err != nil {
		return err
	}
	if free, err := q.replacesPages(ctx, f, r); free || err != nil {
		return err
	}
	return q.defragmentAndSpend(ctx, id, cost, r.Off)
}

// defragmentAndSpend defragments the window of a write that the allowance has no room for, and
// tries again. In the background, that work may lag far behind a program's small writes.
func (q quotas) defragmentAndSpend(ctx context.Context, id lcfs.ProjectID, cost quota.Cost, off int64) error {
	for range joinTries {
		found, err := q.defragmenter.joinWindowNow(ctx, cost.Of, q.files.rules.findCached(cost.Of, id), off)
		if lcfs.KindOf(err) == lcfs.Interrupted {
			return err
		}
		// without fragments, too: the background may just have joined them
		if ok, err := q.rooms.Spend(ctx, id, cost); ok || err != nil {
			return err
		}
		if !found || err != nil {
			break
		}
	}
	return metadata.NoAllowanceError(id)
}

// replacesPages reports whether a write only replaces stored bytes, and cuts extents only at the
// borders of pages. The stored bytes bound the extents of such writes, so they need no allowance.
func (q quotas) replacesPages(ctx context.Context, f File, r lcfs.Range) (bool, error) {
	if f.Append {
		return false, nil
	}
	_, stored, err := ReadExtents(ctx, q.files.db.ViewBytes, f.Ino, r)
	isBorder := func(off int64) bool {
		return off%pageSize == 0 ||
			slices.ContainsFunc(stored, func(e meta.Extent) bool { return off == e.Off || off == e.Range().End() })
	}
	return err == nil && len(holesIn(r, stored)) == 0 && isBorder(r.Off) && isBorder(r.End()), err
}
