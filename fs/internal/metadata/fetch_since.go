package metadata

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// See "Catching up" in the package comment.

// maxChangedNames is the most changed names that a request asks for.
const maxChangedNames = 1 << 14

// catchUp is the part of a request that asks for the changes in a cached directory.
type catchUp struct {
	dir      lcfs.Ino
	fid      lcfs.FID
	keys     rowKeys
	since    *wire.Since
	former   *formerLease // nil: the request asks only for names
	isSeries bool         // the request asks for the write lease
	partners []uint64     // and for the write leases on these directories
	names    *nameChanges // of the answer; nil if they are damaged
}

// newCatchUp returns the catchUp for a request about an inode that the lease on dir covers. It
// returns nil if the cache has nothing that could be out of date. mu is held.
func (c *cache) newCatchUp(dir lcfs.Ino) *catchUp {
	u := &catchUp{dir: dir, since: &wire.Since{Dir: uint64(dir)}, former: c.leases.former[dir],
		isSeries: c.continuesSeries(dir) && c.leases.returning[dir] == nil}
	if u.former != nil {
		u.since.Index = u.former.index
	}
	if u.isSeries {
		u.partners = c.listPartners(dir)
	}
	n := c.nodes[dir]
	if names := n.cachedNames(); names != nil && (n.earlier != nil || !c.isLeased(n)) {
		if keys, err := c.rowKeysOf(&n.Rec); err == nil {
			// many changes cost more than the few names that they would save
			limit := min(max(maxAhead, len(names.names)), maxChangedNames)
			if u.isSeries {
				limit = maxChangedNames
			}
			u.fid, u.keys, u.since.Version, u.since.Limit = n.Rec.FID, keys, names.version, uint32(limit)
		}
	}
	if u.since.Index == 0 && u.since.Version == 0 {
		return nil
	}
	return u
}

// bringsNames reports whether the answer will probably bring cached names up to date. u may be nil.
func (u *catchUp) bringsNames() bool { return u != nil && u.since.Version != 0 }

// getAndCatchUp is getRows for a request that also asks for the changes of u, unless that is nil.
// The caller installs the inodes of the answer, and then calls applyCatchUp.
func (f *fetcher) getAndCatchUp(ctx context.Context, g *wire.Get, u *catchUp) (*wire.Rows, uint64, error) {
	if u == nil {
		return f.getRows(ctx, g)
	}
	g.Since, g.Series = u.since, u.isSeries && ctx.Value(upkeepKey{}) == nil
	if g.Series {
		g.Inodes = append(u.partners, g.Inodes...) // the leader takes the homes of the first ones
	}
	rows, at, err := f.getRows(ctx, g)
	if delta := rows.GetDelta(); delta != nil && u.bringsNames() {
		u.names = decryptNameChanges(u.keys, u.dir, u.fid, delta.Removed, delta.Added)
	}
	return rows, at, err
}

// applyCatchUp brings the cache up to date with an answer that was requested at moment at. If the
// answer does not suffice, it drops the earlier names and the former lease. u may be nil. mu is
// held.
func (f *fetcher) applyCatchUp(u *catchUp, rows *wire.Rows, at uint64) {
	if u == nil {
		return
	}
	c := f.cache
	if n := c.nodes[u.dir]; n != nil && n.earlier != nil {
		needsNames := !n.complete && n.hasNoPendingChanges()
		if u.names != nil && needsNames && n.updateNames(u.names) {
			n.kept = c.advanceClock() // an earlier answer may have a name that has come and gone since
			f.journal.evictNames(n)
		}
		n.earlier = nil
	}
	if u.former == nil || c.leases.former[u.dir] != u.former {
		return
	}
	l := c.leases.held[u.dir]
	switch {
	case !rows.Delta.GetHasInodes():
		delete(c.leases.former, u.dir)
	case l != nil && l.trusted.precedes(at, rows.Grants):
		if c.distrustChanged(l, rows.Delta.Inodes) {
			l.extendTrust(u.former.lease)
		}
		delete(c.leases.former, u.dir)
	}
}

// distrustChanged makes sure that no former lease vouches for these inodes. l is their present
// lease. It returns false if the answer to a pending change could still make one of them trusted.
func (c *cache) distrustChanged(l *lease, inos []uint64) bool {
	for _, ino := range inos {
		switch n := c.nodes[lcfs.Ino(ino)]; {
		case n == nil || l.vouchesFor(n):
		case n.batch != nil:
			return false
		default:
			n.checked, n.grants = 0, 0
		}
	}
	return true
}

// fetchInode reads an inode. If it is cached, the request also catches up on its home.
func (f *fetcher) fetchInode(ctx context.Context, ino lcfs.Ino) error {
	var u *catchUp
	f.cache.mu.Lock()
	if n := f.cache.nodes[ino]; n != nil && !n.gone {
		u = f.cache.newCatchUp(n.Rec.Home())
	}
	f.cache.mu.Unlock()
	return f.fetchPageOfInodes(ctx, []lcfs.Ino{ino}, u)
}
