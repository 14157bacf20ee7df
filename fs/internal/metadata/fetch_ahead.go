package metadata

import (
	"bytes"
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// A program that looks up the names of a directory one by one, or reads the extents of its files,
// will probably want more of them. So each request prefetches some, twice as many each time.
const (
	aloneFirst    = 3       // requests without prefetch
	firstAhead    = 16      // names or files in the first prefetch
	farAhead      = 256     // the same for a far leader, from the first request on
	maxAhead      = 1024    // names or files in one prefetch
	maxSiblings   = 64      // files for each request so far: the program waits for their extents
	maxNamesAhead = 1 << 16 // per directory; more only while programs use them
	smallFile     = 1 << 20 // bytes; extents of larger files are not prefetched
)

// dirPrefetch counts the requests in a directory, and tracks the prefetch of its names.
type dirPrefetch struct {
	lease          uint64 // lease.trusted of the lease under which the prefetch of names began
	names, extents int    // requests
	after          []byte
	listed         int  // names up to after
	found          int  // successful lookups
	over           bool // there are no more names
	shown          bool // a program has listed the directory
}

func prefetchCount(questions int) int {
	if questions <= aloneFirst {
		return 0
	}
	return min(firstAhead<<min(questions-aloneFirst-1, 10), maxAhead)
}

// countAhead returns how many names or files to prefetch with a directory's latest request.
func (f *fetcher) countAhead(questions int) int {
	if f.isFar() {
		return min(questions*farAhead, maxAhead)
	}
	return prefetchCount(questions)
}

// namesToPrefetch returns the page of names to prefetch with the next request, or nil. It
// prefetches only under a lease, because only then do the names stay valid. mu is held.
func (f *fetcher) namesToPrefetch(dir *Node) *wire.List {
	a := &dir.ahead
	a.names++
	n := f.countAhead(a.names)
	if n == 0 || a.over || a.listed > maxNamesAhead+a.found || !f.cache.leases.hasAnyLease(dir) {
		return nil
	}
	return &wire.List{Ino: uint64(dir.Rec.Ino), After: a.after, Limit: uint32(n), Inodes: true}
}

// decryptPrefetchedNames decrypts a page of prefetched names. It skips names that fail
// verification: a lookup of such a name reports the error.
func decryptPrefetchedNames(k rowKeys, parent lcfs.Ino, fid lcfs.FID, rows [][]byte) map[string]entry {
	page := make(map[string]entry, len(rows))
	for _, b := range rows {
		e, err := decryptDentry(k, parent, fid, b)
		if err != nil {
			continue
		}
		if name, err := e.key.OpenName(fid, e.Name); err == nil {
			page[name] = e
		}
	}
	return page
}

// cachePrefetchedNames adds a prefetched page to a directory that has not changed since the
// request. Cached names are newer and take precedence; a complete directory gains only the inode
// records. After the last page the directory is complete, if its names match the digest. mu is
// held.
func (n *Node) cachePrefetchedNames(q *lookup) {
	a := &n.ahead
	if a.over || !bytes.Equal(a.after, q.list.After) { // another request brought the same page
		return
	}
	for name, e := range q.prefetched {
		if _, ok := n.names[name]; !ok && !n.complete {
			n.names[name] = e
			n.entries++
		}
		if bytes.Compare(e.Name, a.after) > 0 {
			a.after = e.Name
		}
	}
	a.listed += len(q.prefetched)
	a.over = !q.more || len(q.prefetched) == 0
	if q.more || n.complete || n.vast {
		return
	}
	var sum seal.Digest
	for _, e := range n.names {
		if e.Ino != 0 {
			sum.Add(e.digestTerm(n.Rec.FID))
		}
	}
	n.complete = sum == n.sums.Rows
}

// siblingsToPrefetch returns small files in the directory of n whose extents are not cached either.
// mu is held.
func (f *fetcher) siblingsToPrefetch(n *Node) (files []lcfs.Ino) {
	dir := f.cache.nodes[n.Rec.Parent]
	if dir == nil || dir == n {
		return nil
	}
	dir.ahead.extents++
	want := min(f.countAhead(dir.ahead.extents), dir.ahead.extents*maxSiblings, f.files.filesPerRequest())
	visits := 8 * want
	for _, e := range dir.names {
		if len(files) == want || visits == 0 {
			break
		}
		visits--
		if c := f.cache.nodes[e.Ino]; c != n && c.canPrefetchExtents() && !c.marks.asked {
			c.marks.asked = true
			files = append(files, e.Ino)
		}
	}
	return files
}

// canPrefetchExtents reports whether n is a small file whose extents are not cached and can be read
// at once.
func (n *Node) canPrefetchExtents() bool {
	return n.isSmallFile() && n.busy == nil && !n.listed
}

// fetchBesidePendingChange reads the extents of a small file with a change in the journal, such as
// a rename, without sending that. The change cannot have touched extents that are not cached, so
// they still match the digest. It reports whether they are cached now.
func (f *fetcher) fetchBesidePendingChange(ctx context.Context, ino lcfs.Ino) bool {
	f.cache.mu.Lock()
	n := f.cache.nodes[ino]
	applies := n.canPrefetchExtents() && n.batch != nil
	f.cache.mu.Unlock()
	if !applies || f.prefetchExtents(ctx, []lcfs.Ino{ino}) != nil {
		return false
	}
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	return n.listed
}

// firstWindowsOf requests the extents of small files, without their records. Leases cover records,
// so such a request touches no lease on a directory.
func firstWindowsOf(files []lcfs.Ino) []*wire.WindowRef {
	windows := make([]*wire.WindowRef, len(files))
	for i, ino := range files {
		windows[i] = &wire.WindowRef{Ino: uint64(ino)}
	}
	return windows
}

// prefetchExtents caches the extents of small files, and the rows of their chunks.
func (f *fetcher) prefetchExtents(ctx context.Context, files []lcfs.Ino) error {
	rows, _, err := f.getIfFree(ctx, &wire.Get{Windows: firstWindowsOf(files)})
	if err != nil {
		return err
	}
	f.cache.mu.Lock()
	f.chunks.put(rows.Chunks)
	f.cache.mu.Unlock()
	f.cachePrefetchedExtents(files, extentsByFile(rows))
	return nil
}

func extentsByFile(rows *wire.Rows) map[lcfs.Ino][]*wire.FileRow {
	extents := map[lcfs.Ino][]*wire.FileRow{}
	for _, r := range rows.Extents {
		extents[lcfs.Ino(r.Ino)] = append(extents[lcfs.Ino(r.Ino)], r)
	}
	return extents
}

// cachePrefetchedExtents caches the extents that match the digest in their file's cached record.
// They are then as current as that record. A read fetches the others again, and reports any damage.
func (f *fetcher) cachePrefetchedExtents(files []lcfs.Ino, extents map[lcfs.Ino][]*wire.FileRow) {
	rows := 0
	for i, ino := range files {
		f.cache.mu.Lock()
		rows += len(extents[ino])
		f.files.extentsPerFile = rows / (i + 1)
		if n := f.cache.nodes[ino]; n.canPrefetchExtents() {
			l := &windowFetch{ino: ino, fid: n.Rec.FID, changed: map[uint32]*window{}}
			if l.collectExtents(0, extents[ino], n.key, 0) == nil && l.rows == n.sums.Rows {
				n.windows.put(0, l.changed[0])
				n.listed, n.known = true, nil
			}
		}
		f.cache.mu.Unlock()
	}
}
