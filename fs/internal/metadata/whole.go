package metadata

import "errors"

// A master could leave a name out of what it says of a directory, or tell what stood there
// before a rename replaced it. The digest in the directory's record shows that, but only to
// who has all names. So they come along with the first look-up, and with the next one after
// others have changed them.

// maxWhole is how many names that may be. Those of larger directories are believed one by one
// until somebody lists them.
const maxWhole = 64

func (q *lookup) openWhole(rows [][]byte) error {
	q.beside = make(map[string]entry, len(rows))
	if _, err := openNames(q.k, q.dir, q.fid, rows, nil, q.beside, &q.sum); err != nil {
		return err
	}
	if q.more && len(rows) < maxWhole { // else any directory could pass for a large one
		return unfit(q.dir, errors.New("a list that ends too early"))
	}
	return nil
}

// takeWhole makes a directory complete, or notes that it is too large. false: its
// digest was made of other names.
func (n *Node) takeWhole(q *lookup) bool {
	switch {
	case n.complete:
	case q.more:
		n.wide = true
	case q.sum != n.sums.Rows:
		return false
	default:
		n.names, n.entries, n.complete = q.beside, len(q.beside), true
	}
	return true
}

// agrees reports whether a complete directory has what the masters say of some names.
func (n *Node) agrees(q *lookup) bool {
	for i, name := range q.names {
		if e, now := n.names[name], q.k.found(q.asked, i); e.Ino != now.Ino || e.FID != now.FID {
			return false
		}
	}
	return true
}

// large reports whether a directory had more than maxWhole names when this mount last knew.
func (n *Node) large() bool {
	if n.complete {
		return n.entries > maxWhole
	}
	return n.wide
}
