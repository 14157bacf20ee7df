package metadata

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// A directory is vast if it has more than half as many names as are kept in memory of one. It is
// read in pages of pagePart of that: 4,096 names.
const pagePart = 32

// Walk is where somebody is who reads a directory, and what he has read last. The zero value is at
// the beginning. Positions are cookies, so any can be the first; what comes and goes meanwhile
// moves no other name.
type DirCursor struct {
	From   uint64   // Page begins behind it
	Page   []Entry  // in the order of their cookies; may be empty before the end
	End    bool     // nothing follows Page
	Parent lcfs.Ino // of the directory

	// of all names since the beginning, while the directory is in the same version; else 0
	version uint64
	sum     seal.Digest
	found   int // what the directory had for ahead.found
}

// Entry is one line of a listing.
type Entry struct {
	Name   string
	Ino    lcfs.Ino
	Type   uint8  // mode >> 12
	Plain  bool   // nobody seems to want more than the name; see next
	Cookie uint64 // from 1<<31 on, the same as long as the name exists; the order of listings
	Off    uint64 // behind it, for programs; set by package fusefs
}

// cookie is the first 63 bits of the sealed name: a position that outlives changes around it.
func cookie(sealed []byte) uint64 {
	var c uint64
	for _, b := range sealed[:8] {
		c = c<<8 | uint64(b)
	}
	return max(c>>1, 1<<32)
}

// sealedBehind is what the masters are asked for to get the names behind a cookie: it is smaller
// than all of them.
func sealedBehind(at uint64) []byte {
	if at < 3 {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, (at+1)<<1)
}

func (w *DirCursor) at() uint64 {
	if len(w.Page) == 0 {
		return w.From
	}
	return w.Page[len(w.Page)-1].Cookie
}

// Has reports whether w was read from a cookie on, or before it.
func (w *DirCursor) Has(at uint64) bool { return w.From <= at && (at <= w.at() || w.End) }

// Behind returns the part of Page behind a cookie.
func (w *DirCursor) Behind(at uint64) []Entry {
	return w.Page[sort.Search(len(w.Page), func(i int) bool { return w.Page[i].Cookie > at }):]
}

// Next reads what stands in a directory behind w: all of it, or a page of a vast directory.
func (v *DB) Next(ctx context.Context, dir lcfs.Ino, w *DirCursor) error {
	read := false
	return v.View(ctx, func(tx *Tx) error {
		n, err := tx.Dir(dir)
		p := v.promises.in(dir, tx.begin)
		switch {
		case err != nil:
			return err
		case p != nil:
			return p.awaited(tx)
		case read:
		case w.at() == math.MaxInt64: // the last position that there is
			w.From, w.Page, w.End = math.MaxInt64, nil, true
		case n.complete:
			at := w.at()
			w.From, w.Page, w.End = at, entries(n.names, at), true
		case !n.vast:
			return tx.fetch(func(ctx context.Context) error { return v.fetch.list(ctx, dir) })
		default:
			return tx.fetch(func(ctx context.Context) (err error) {
				read, err = v.fetch.next(ctx, dir, w)
				return err
			})
		}
		w.Parent = n.Rec.Parent
		return nil
	})
}

// entries returns the names that exist behind a cookie, in the order of theirs.
func entries(names map[string]entry, at uint64) []Entry {
	list := make([]Entry, 0, len(names))
	for name, e := range names {
		if c := cookie(e.Name); e.Ino != 0 && c > at {
			list = append(list, Entry{Name: name, Ino: e.Ino, Type: e.Type, Cookie: c})
		}
	}
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(a.Cookie, b.Cookie) })
	return list
}

// next reads a page of a vast directory. false: the operation has to start again.
//
// The inodes behind the names come along if programs have looked names up since the last page, as
// ls -l does. It would not have to when it gets their attributes with the names, so the last of a
// page is always plain, and looked up if they are still wanted.
func (f *fetcher) next(ctx context.Context, ino lcfs.Ino, w *DirCursor) (read bool, err error) {
	err = f.quiesce(ctx, ino, func(n *Node) error {
		f.cache.mu.Lock()
		found := n.ahead.found
		f.cache.mu.Unlock()
		inodes := w.at() > 0 && found != w.found
		after, limit := sealedBehind(w.at()), uint32(max(1, f.cache.maxNames/pagePart))
		rows, ok, err := f.listing(ctx, n, ino, &wire.List{After: after, Limit: limit, Inodes: inodes})
		if err != nil || !ok {
			return err
		}
		page := map[string]entry{}
		sum := w.sum
		if _, err := f.openPage(n, ino, rows, after, page, &sum); err != nil {
			return err
		}
		at, version, end := w.at(), w.version, !rows.More || len(page) == 0
		if at == 0 {
			version = n.Rec.V
		} else if version != n.Rec.V {
			version = 0
		}
		if end && version != 0 && sum != n.sums.Rows {
			return unlike(ino)
		}
		f.remember(n, page, at == 0 && end)
		*w = DirCursor{From: at, Page: entries(page, at), End: end, version: version, sum: sum, found: found}
		for i := range w.Page {
			w.Page[i].Plain = !inodes || i == len(w.Page)-1
		}
		read = true
		return nil
	})
	return read, err
}

// remember keeps names of a vast directory, which the caller keeps busy.
func (f *fetcher) remember(n *Node, page map[string]entry, all bool) {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	if all {
		n.names, n.entries, n.complete, n.vast, n.sieve = page, len(page), true, false, nil
		return
	}
	if !f.cache.leases.keeps(n) {
		return
	}
	f.journal.evictNames(n)
	n.inOrder.listed = true
	for name, e := range page {
		n.learn(name, e)
	}
}
