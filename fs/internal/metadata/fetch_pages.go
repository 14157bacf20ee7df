package metadata

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// A directory is vast if it has more than Config.MaxNames/2 names. Each of its pages has
// MaxNames/pagePart names, 4,096 by default.
const pagePart = 32

// DirCursor is a position in the listing of a directory, with the page that was read last. The zero
// value is at the beginning. Positions are cookies, so a listing can start at any position, and
// creating or removing a name moves no other name.
type DirCursor struct {
	From   uint64   // Page begins after this cookie
	Page   []Entry  // in the order of their cookies; may be empty before the end
	End    bool     // nothing follows Page
	Parent lcfs.Ino // of the directory

	// sum covers all names so far, as long as the directory stays at version; otherwise version is
	// 0
	version uint64
	sum     seal.Digest
	found   int // the directory's ahead.found at the last page
}

// Entry is one line of a listing.
type Entry struct {
	Name   string
	Ino    lcfs.Ino
	Type   uint8  // mode >> 12
	Plain  bool   // the entry comes without attributes; see Next and fetchNextPage
	Cookie uint64 // orders the listing; at least 1<<32, and fixed while the name exists
	Off    uint64 // offset after this entry, for programs; set by package fusefs
}

// IsDir reports whether the entry names a directory.
func (e Entry) IsDir() bool { return e.Type == meta.TypeDir>>12 }

// cookieOf returns the first 63 bits of a sealed name. Changes to other names do not affect this
// position.
func cookieOf(sealed []byte) uint64 {
	var c uint64
	for _, b := range sealed[:8] {
		c = c<<8 | uint64(b)
	}
	return max(c>>1, 1<<32)
}

// lowerBoundAfterCookie returns the lower bound with which a request gets the names after a cookie.
// The bound sorts before all these names.
func lowerBoundAfterCookie(at uint64) []byte {
	if at < 3 {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, (at+1)<<1)
}

func (w *DirCursor) currentCookie() uint64 {
	if len(w.Page) == 0 {
		return w.From
	}
	return w.Page[len(w.Page)-1].Cookie
}

func (w *DirCursor) omitAttributes() {
	for i := range w.Page {
		w.Page[i].Plain = true
	}
}

// Has reports whether a listing can continue from cookie at with w.
func (w *DirCursor) Has(at uint64) bool { return w.From <= at && (at <= w.currentCookie() || w.End) }

// Verifies reports whether w has the digest of a vast directory's names so far. A listing that goes
// on without w cannot be verified.
func (w *DirCursor) Verifies() bool { return w.version != 0 && !w.End }

// Behind returns the entries of Page after a cookie.
func (w *DirCursor) Behind(at uint64) []Entry {
	return w.Page[sort.Search(len(w.Page), func(i int) bool { return w.Page[i].Cookie > at }):]
}

// Next advances w. It reads the rest of the directory, or the next page if the directory is vast.
func (v *DB) Next(ctx context.Context, dir lcfs.Ino, w *DirCursor) error {
	read := false
	return v.View(ctx, func(tx *Tx) error {
		v.fetch.enterDir(dir, true)
		n, err := tx.Dir(dir)
		p := v.promises.lastInDir(dir, tx.begin)
		switch {
		case err != nil:
			return err
		case p != nil:
			return p.restartTxWhenOver(tx)
		case read:
		case w.currentCookie() == math.MaxInt64: // the last possible position
			w.From, w.Page, w.End = math.MaxInt64, nil, true
		case n.complete:
			at := w.currentCookie()
			w.From, w.Page, w.End = at, entriesAfterCookie(n.names, at), true
			if l := v.leases.leaseCovering(n); l != nil && l.kept {
				w.omitAttributes() // the kernel may not cache them, and they may take longer than the hold
			}
		case n.earlier != nil && n.earlier.complete:
			return tx.requestFetch(func(ctx context.Context) error { return v.fetch.fetchInode(ctx, dir) })
		case !n.vast:
			return tx.requestFetch(func(ctx context.Context) error { return v.fetch.fetchListing(ctx, dir) })
		default:
			return tx.requestFetch(func(ctx context.Context) (err error) {
				read, err = v.fetch.fetchNextPage(ctx, dir, w)
				return err
			})
		}
		w.Parent = n.Rec.Parent
		return nil
	})
}

// entriesAfterCookie returns the existing names after a cookie, sorted by cookie.
func entriesAfterCookie(names map[string]entry, at uint64) []Entry {
	list := make([]Entry, 0, len(names))
	for name, e := range names {
		if c := cookieOf(e.Name); e.Ino != 0 && c > at {
			list = append(list, Entry{Name: name, Ino: e.Ino, Type: e.Type, Cookie: c})
		}
	}
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(a.Cookie, b.Cookie) })
	return list
}

// fetchNextPage reads a page of a vast directory. It returns false if the operation must start
// again.
//
// The page includes the inode records if programs have looked up names since the last page, as ls
// -l does. A listing with attributes makes these lookups unnecessary, and would hide that the
// program still wants attributes. So the last entry of a page is always Plain, and such a program
// has to look it up.
func (f *fetcher) fetchNextPage(ctx context.Context, ino lcfs.Ino, w *DirCursor) (read bool, err error) {
	err = f.readWhenIdle(ctx, ino, func(n *Node) error {
		f.cache.mu.Lock()
		found := n.ahead.found
		f.cache.mu.Unlock()
		inodes := w.currentCookie() > 0 && found != w.found
		after, limit := lowerBoundAfterCookie(w.currentCookie()), uint32(max(1, f.cache.maxNames/pagePart))
		rows, ok, err := f.fetchListingPage(ctx, n, ino, &wire.List{After: after, Limit: limit, Inodes: inodes})
		if err != nil || !ok {
			return err
		}
		page := map[string]entry{}
		sum := w.sum
		if _, err := f.decryptPage(n, ino, rows, after, page, &sum); err != nil {
			return err
		}
		at, version, end := w.currentCookie(), w.version, !rows.More || len(page) == 0
		if at == 0 {
			version = n.Rec.V
		} else if version != n.Rec.V {
			version = 0
		}
		if end && version != 0 && sum != n.sums.Rows {
			return digestMismatchError(ino)
		}
		f.cachePage(n, page, at == 0 && end)
		*w = DirCursor{From: at, Page: entriesAfterCookie(page, at), End: end, version: version, sum: sum, found: found}
		for i := range w.Page {
			w.Page[i].Plain = !inodes || i == len(w.Page)-1
		}
		read = true
		return nil
	})
	return read, err
}

// cachePage caches names of a vast directory, which the caller keeps busy.
func (f *fetcher) cachePage(n *Node, page map[string]entry, all bool) {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	if all {
		n.setAllNames(page)
		return
	}
	if !f.cache.leases.hasAnyLease(n) {
		return
	}
	n.inOrder.listed = true
	var last uint64
	for name, e := range page {
		n.cacheNameIfNew(name, e)
		last = max(last, cookieOf(e.Name))
	}
	if !n.complete {
		f.journal.evictListedNames(n, last)
	}
}
