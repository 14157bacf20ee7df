package metadata

import (
	"bytes"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// Whoever asks for names of a directory one by one, or for the extents of its files, will ask for
// more of them: an answer brings others too, twice as many each time.
const (
	aloneFirst    = 3       // questions that are answered by themselves
	firstAhead    = 16      // names or files that come with the next
	maxAhead      = 1024    // at once
	maxNamesAhead = 1 << 16 // of one directory; more only while they are used
	smallFile     = 1 << 20 // bytes; the extents of larger files are left out
)

// ahead counts what was asked for in a directory.
type ahead struct {
	names, extents int // questions
	after          []byte
	listed         int  // names up to after
	found          int  // how often one was there that somebody wanted
	over           bool // there are no more names
}

func share(questions int) int {
	if questions <= aloneFirst {
		return 0
	}
	return min(firstAhead<<min(questions-aloneFirst-1, 10), maxAhead)
}

// namesAhead returns the page of names that the next question brings, or nil. Only what is known
// under a lease stays true. mu is held.
func (f *fetcher) namesAhead(dir *Node) *wire.List {
	a := &dir.ahead
	a.names++
	n := share(a.names)
	if n == 0 || a.over || a.listed > maxNamesAhead+a.found || !f.cache.leases.keeps(dir) {
		return nil
	}
	return &wire.List{Ino: uint64(dir.Rec.Ino), After: a.after, Limit: uint32(n), Inodes: true}
}

// openAhead opens the names of a page. Those that do not verify are left out: who asks for them
// hears of it.
func openAhead(k rowKeys, parent lcfs.Ino, fid lcfs.FID, rows [][]byte) map[string]entry {
	page := make(map[string]entry, len(rows))
	for _, b := range rows {
		e, err := openDentry(k, parent, fid, b)
		if err != nil {
			continue
		}
		if name, err := e.key.OpenName(fid, e.Name); err == nil {
			page[name] = e
		}
	}
	return page
}

// takeAhead adds a page to a directory that has not changed since. What this mount knows of a name
// is newer; of a complete directory it knows all, and only the inodes are new. With the last page
// the directory is complete, if the names are those that its digest was made of. mu is held.
func (n *Node) takeAhead(q *lookup) {
	a := &n.ahead
	if a.over || !bytes.Equal(a.after, q.list.After) { // another question brought the same page
		return
	}
	for name, e := range q.beside {
		if _, ok := n.names[name]; !ok && !n.complete {
			n.names[name] = e
			n.entries++
		}
		if bytes.Compare(e.Name, a.after) > 0 {
			a.after = e.Name
		}
	}
	a.listed += len(q.beside)
	a.over = !q.more || len(q.beside) == 0
	if q.more || n.complete || n.vast {
		return
	}
	var sum seal.Digest
	for _, e := range n.names {
		if e.Ino != 0 {
			sum.Add(e.item(n.Rec.FID))
		}
	}
	n.complete = sum == n.sums.Rows
}

// filesBeside returns small files of the same directory whose extents are not known either. mu is
// held.
func (f *fetcher) filesBeside(n *Node) (files []lcfs.Ino) {
	dir := f.cache.nodes[n.Rec.Parent]
	if dir == nil || dir == n {
		return nil
	}
	dir.ahead.extents++
	want := share(dir.ahead.extents)
	visits := 8 * want
	for _, e := range dir.names {
		if len(files) == want || visits == 0 {
			break
		}
		visits--
		if c := f.cache.nodes[e.Ino]; c != n && c.plain() && c.Rec.Parent == n.Rec.Parent {
			files = append(files, e.Ino)
		}
	}
	return files
}

// plain reports whether all extents of a small file can be read at once, and were not.
func (n *Node) plain() bool {
	return n != nil && !n.gone && n.idle() && !n.listed && n.Rec.IsFile() && n.Rec.Size <= smallFile &&
		n.Rec.Flags&FlagWindows == 0
}

// versionsIn returns the versions of all records in an answer.
func versionsIn(rows *wire.Rows) map[lcfs.Ino]uint64 {
	versions := make(map[lcfs.Ino]uint64, len(rows.Inodes))
	for _, b := range rows.Inodes {
		if rec, err := meta.ParseInode(b); err == nil {
			versions[rec.Ino] = rec.V
		}
	}
	return versions
}

// filesAhead takes in the extents of files that came along. What does not verify is read
// again, and reported then.
func (f *fetcher) filesAhead(files []lcfs.Ino, rows *wire.Rows, extents map[lcfs.Ino][]*wire.FileRow) {
	versions := versionsIn(rows)
	for _, ino := range files {
		f.cache.mu.Lock()
		if n := f.cache.nodes[ino]; n.plain() && n.Rec.V == versions[ino] {
			l := &windowFetch{ino: ino, fid: n.Rec.FID, changed: map[uint32]*window{}}
			if l.takeExtents(0, extents[ino], n.key, 0) == nil && l.rows == n.sums.Rows {
				n.windows.put(0, l.changed[0])
				n.listed, n.known = true, nil
			}
		}
		f.cache.mu.Unlock()
	}
}
