package metadata

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// lookup is one request for names of a directory, with its answer.
type lookup struct {
	dir   lcfs.Ino
	fid   lcfs.FID
	k     rowKeys
	names []string
	// inodes to prefetch, because a program seems to visit them in order
	inodes []lcfs.Ino
	asked  []entry    // each name under each key, with the answer; Ino 0: no such name (keys.go)
	list   *wire.List // names to prefetch, or nil
	// list asks for the whole directory (fetch_smalldir.go); otherwise for a page (fetch_ahead.go)
	whole      bool
	prefetched map[string]entry // the prefetched names
	sum        seal.Digest      // digest of prefetched, if whole is set
	more       bool             // more names follow the prefetched ones
	catchUp    *catchUp         // nil: the cache has nothing of the directory that could be out of date
}

// fetchNames reads a directory, some of its names and their inodes. It retries an inconsistent
// answer once before it returns an error.
func (f *fetcher) fetchNames(ctx context.Context, dir lcfs.Ino, names ...string) error {
	if joined, err := f.joinPrefetch(ctx, dir); joined {
		return err
	}
	err := f.fetchNamesOnce(ctx, dir, names)
	if lcfs.KindOf(err) == lcfs.Corrupt {
		err = f.fetchNamesOnce(ctx, dir, names)
	}
	return err
}

func (f *fetcher) fetchNamesOnce(ctx context.Context, dir lcfs.Ino, names []string) error {
	q := f.newLookup(dir, names)
	if q == nil {
		return f.fetchInodes(ctx, dir)
	}
	var err error
	if q.asked, err = q.k.sealUnderAllKeys(q.fid, names); err != nil {
		return err
	}
	g := &wire.Get{List: q.list, Names: make([]*wire.Name, len(q.asked))}
	for i := range q.asked {
		g.Names[i] = &wire.Name{Parent: uint64(dir), Name: q.asked[i].Name}
	}
	for _, ino := range q.inodes {
		g.Inodes = append(g.Inodes, uint64(ino))
	}
	rows, at, err := f.getAndCatchUp(ctx, g, q.catchUp)
	if err != nil {
		return err
	}
	if err := q.verifyAnswer(rows); err != nil {
		return err
	}
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	if err := f.cache.installInodes(rows, at, nil); err != nil {
		return err
	}
	f.applyCatchUp(q.catchUp, rows, at)
	return f.cacheNames(q, recordVersionIn(rows, dir), at)
}

// newLookup prepares a request for names, and decides what to prefetch. It returns nil if the
// directory's record must be read first.
func (f *fetcher) newLookup(dir lcfs.Ino, names []string) *lookup {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	n := f.cache.nodes[dir]
	if n == nil || n.gone {
		return nil
	}
	k, err := f.cache.rowKeysOf(&n.Rec)
	if err != nil { // the cached record is from before a change of the volume's key
		return nil
	}
	q := &lookup{dir: dir, fid: n.Rec.FID, k: k, names: names, catchUp: f.cache.newCatchUp(dir)}
	if l := f.cache.leases.leaseCovering(n); l != nil && q.catchUp == nil && l.trusted.moment != n.ahead.lease {
		// the records that came under an earlier lease are not trusted
		a := &n.ahead
		a.lease, a.names, a.after, a.listed, a.over = l.trusted.moment, 0, nil, 0, false
	}
	if n.earlier != nil && n.earlier.complete {
		return q
	}
	if len(names) == 1 && n.earlier == nil {
		if e := n.names[names[0]]; n.vast && e.Ino != 0 && f.cache.leases.hasAnyLease(n) {
			q.inodes = n.inOrder.inodesToFetchWith(e.Ino, n.names, f.cache.nodes)
		} else {
			q.list = f.namesToPrefetch(n)
		}
	}
	if !n.complete && !n.wide {
		q.list, q.whole = f.firstNamesToFetch(n), true
	}
	if q.list != nil {
		q.list.Subdirs = q.list.Inodes && f.isFar()
	}
	return q
}

// verifyAnswer verifies the names of an answer. The requested names that exist come first, in the
// order of the request; prefetched names follow.
func (q *lookup) verifyAnswer(rows *wire.Rows) error {
	came := inodesIn(rows)
	others := rows.Dentries
	for i := range q.asked {
		if len(others) == 0 {
			break
		}
		e, err := decryptDentry(rowKeys{q.asked[i].key}, q.dir, q.fid, others[0])
		if !bytes.Equal(e.Name, q.asked[i].Name) {
			continue
		}
		if err != nil {
			return err
		}
		if !came[e.Ino] {
			return badAnswerError(q.dir, fmt.Errorf("there is nothing behind a name, which is that of inode %d", e.Ino))
		}
		q.asked[i], others = e, others[1:]
	}
	q.more = rows.More
	switch {
	case q.whole:
		return q.decryptWholeDir(others)
	case q.list != nil:
		q.prefetched = decryptPrefetchedNames(q.k, q.dir, q.fid, others)
	case len(others) > 0:
		return badAnswerError(q.dir, errors.New("an entry with another name"))
	}
	return nil
}

func badAnswerError(dir lcfs.Ino, why error) error {
	return &lcfs.Error{Op: "read directory", Kind: lcfs.Corrupt, Ino: dir, Err: why}
}

// cacheNames caches names that were read at moment at. version is the directory's version at that
// moment, or 0 if the directory was gone. mu is held.
func (f *fetcher) cacheNames(q *lookup, version, at uint64) error {
	n := f.cache.nodes[q.dir]
	switch {
	case n == nil || n.gone:
		return nil
	case version == 0:
		if n.hasNoPendingChanges() {
			*n = Node{gone: true, checked: at}
		}
		return nil
	case !f.cache.includesNewestKey(q.k, n):
		return nil // another mount may have used a newer key: ask again
	}
	same := n.hasNoPendingChanges() && n.Rec.V == version
	if !same && !(f.cache.leases.hasWriteLease(n) && n.kept <= at) {
		return nil // the names may be older than n: ask again
	}
	fits := (!q.whole || n.cacheWholeDir(q)) && (!n.complete || n.agreesWithLookup(q))
	if same && !fits {
		return badAnswerError(q.dir, errors.New("names are missing or are not those that were written"))
	}
	f.journal.evictNames(n)
	if q.list.GetInodes() && (!q.whole || q.more) && f.cache.leases.hasAnyLease(n) {
		n.cachePrefetchedNames(q)
	}
	if n.wide && !n.complete {
		for i, name := range q.names {
			n.cacheNameIfNew(name, q.k.answerForName(q.asked, i))
		}
	}
	return nil
}

// cacheNameIfNew caches the masters' answer for a name, unless the name is cached already: the
// cached entry is newer.
func (n *Node) cacheNameIfNew(name string, e entry) {
	if _, ok := n.names[name]; ok {
		return
	}
	if e.Ino == 0 {
		n.noteNameAbsent(name, e)
		return
	}
	n.names[name] = e
	n.entries++
}

// noteNameAbsent records that a name does not exist. e has the sealed name and its key.
func (n *Node) noteNameAbsent(name string, e entry) {
	if n.complete {
		delete(n.names, name)
		return
	}
	n.names[name] = entry{meta.Dentry{Name: e.Name}, e.key}
}
