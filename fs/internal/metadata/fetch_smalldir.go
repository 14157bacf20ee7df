package metadata

import (
	"errors"

	"lcfs/pkg/wire"
)

// A master could omit a name from its answers, or report the inode that a name had before a rename.
// The digest in the directory's record reveals both, but only with all names at hand. So the first
// lookup in a directory fetches all its names, as does the next lookup after another mount has
// changed them.

// maxWhole is the largest number of names that a lookup fetches in this way. In a larger directory
// the mount trusts single names until a program lists the directory.
const maxWhole = 64

// maxWholeFar replaces maxWhole if a round trip costs more than these names.
const maxWholeFar = 256

// firstNamesToFetch returns the listing for a lookup in a directory that may be small. Under a
// lease, a far mount's first such lookup also brings the records. mu is held.
func (f *fetcher) firstNamesToFetch(dir *Node) *wire.List {
	l := &wire.List{Ino: uint64(dir.Rec.Ino), Limit: maxWhole}
	if worth := f.namesPerTrip(); worth >= maxWhole && dir.ahead.names <= 1 && f.cache.leases.hasAnyLease(dir) {
		l.Limit, l.Inodes = uint32(min(worth, maxWholeFar, max(maxWhole, f.horizon()))), true
	}
	return l
}

func (q *lookup) decryptWholeDir(rows [][]byte) error {
	q.prefetched = make(map[string]entry, len(rows))
	if _, err := decryptNames(q.k, q.dir, q.fid, rows, nil, q.prefetched, &q.sum); err != nil {
		return err
	}
	if q.more && len(rows) < maxWhole { // otherwise any directory could pass for a large one
		return badAnswerError(q.dir, errors.New("a list that ends too early"))
	}
	return nil
}

// cacheWholeDir marks a directory as complete or as too large. It returns false if the names do not
// match the digest.
func (n *Node) cacheWholeDir(q *lookup) bool {
	switch {
	case n.complete:
	case q.more:
		n.wide = true
	case q.sum != n.sums.Rows:
		return false
	default:
		n.names, n.entries, n.complete = q.prefetched, len(q.prefetched), true
	}
	return true
}

// agreesWithLookup reports whether the answer to q matches a complete directory.
func (n *Node) agreesWithLookup(q *lookup) bool {
	for i, name := range q.names {
		if e, now := n.names[name], q.k.answerForName(q.asked, i); e.Ino != now.Ino || e.FID != now.FID {
			return false
		}
	}
	return true
}

// isLargeDir reports whether a directory had more than maxWhole names when this mount last saw it.
func (n *Node) isLargeDir() bool {
	if n.complete {
		return n.entries > maxWhole
	}
	return n.wide
}
