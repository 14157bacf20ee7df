package metadata

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// earlierNames holds the cached names of a directory as of an earlier version of its record. They
// may be only a part of the directory. digest is that of all its names at that version.
type earlierNames struct {
	fid      lcfs.FID
	version  uint64
	digest   seal.Digest
	names    map[string]entry
	entries  int
	complete bool
	sieve    *bloomFilter
	ahead    dirPrefetch
}

// cachedNames returns the cached names of a directory, as of the current version or an earlier one.
// It returns nil if there are none. n may be nil.
func (n *Node) cachedNames() *earlierNames {
	switch {
	case n == nil || n.gone || !n.Rec.IsDir():
		return nil
	case n.loose:
		return nil
	case n.complete:
	case n.earlier != nil || len(n.names) == 0:
		return n.earlier
	}
	return &earlierNames{fid: n.Rec.FID, version: n.Rec.V, digest: n.sums.Rows, names: n.names, entries: n.entries,
		complete: n.complete, sieve: n.sieve, ahead: n.ahead}
}

// inheritNames passes the earlier names to a directory that has a new record. If the digest is
// unchanged, the names are still current. e may be nil.
func (n *Node) inheritNames(e *earlierNames) {
	switch {
	case e == nil || n.complete || e.fid != n.Rec.FID:
	case e.digest == n.sums.Rows:
		n.installNames(e)
	default:
		n.earlier = e
	}
}

// installNames gives a directory names that match the digest in its record.
func (n *Node) installNames(e *earlierNames) {
	n.names, n.entries, n.complete, n.sieve, n.earlier = e.names, e.entries, e.complete, e.sieve, nil
	n.wide = n.wide || !e.complete
	if !e.ahead.over { // otherwise the prefetch starts again, for the records of the new names
		n.ahead = e.ahead
	}
}

// nameChanges holds the verified rows that a directory has lost and gained, by their names.
type nameChanges struct {
	removed, added map[string]entry
	sum            seal.Digest // of the added rows, less the removed ones
}

// decryptNameChanges verifies and decrypts the rows of a wire.Delta. It returns nil if they are
// damaged, or are not the net effect of any changes. It needs no lock.
func decryptNameChanges(k rowKeys, dir lcfs.Ino, fid lcfs.FID, removed, added [][]byte) *nameChanges {
	c := &nameChanges{removed: decryptPrefetchedNames(k, dir, fid, removed),
		added: decryptPrefetchedNames(k, dir, fid, added)}
	if len(c.removed) != len(removed) || len(c.added) != len(added) {
		return nil
	}
	for _, e := range c.removed {
		c.sum.Sub(e.digestTerm(fid))
	}
	for name, e := range c.added {
		term := e.digestTerm(fid)
		// a row in both lists would leave the sum as it is, and bring back any old name
		if old, isReplaced := c.removed[name]; isReplaced && old.digestTerm(fid) == term {
			return nil
		}
		c.sum.Add(term)
	}
	return c
}

// updateNames applies changes to the earlier names of a directory, if the result matches the digest
// in its record. Only the rows that were really written do. It reports whether they did.
func (n *Node) updateNames(c *nameChanges) bool {
	digest := n.earlier.digest
	digest.Add(c.sum)
	if digest != n.sums.Rows {
		return false
	}
	n.installNames(n.earlier)
	n.applyNameChanges(c)
	return true
}

func (n *Node) applyNameChanges(c *nameChanges) {
	for name, e := range c.removed {
		if n.names[name].Ino != 0 {
			n.entries--
		}
		n.noteNameAbsent(name, e)
	}
	for name, e := range c.added {
		if n.names[name].Ino == 0 {
			n.entries++
		}
		n.names[name] = e
		if n.sieve != nil {
			n.sieve.add(name)
		}
	}
}

// saveNames saves the names of a directory whose node is about to be dropped, because the masters
// have refused a change that was sent alone. It undoes that change. The next node of the directory
// inherits the names.
func (c *cache) saveNames(n *Node, b *batch) {
	keys, err := c.rowKeysOf(&n.Rec)
	if err != nil || !n.Rec.IsDir() || n.batch != b {
		return
	}
	var made, lost [][]byte
	for key, change := range b.names {
		if key.dir == n.Rec.Ino && change.has {
			made = append(made, change.after.Append(nil))
		}
		if key.dir == n.Rec.Ino && change.had {
			lost = append(lost, change.before.Append(nil))
		}
	}
	made, lost = meta.NetRows(made, lost)
	undo := decryptNameChanges(keys, n.Rec.Ino, n.Rec.FID, made, lost)
	if undo == nil {
		return
	}
	n.applyNameChanges(undo)
	n.sums.Rows.Add(undo.sum)
	saved := n.cachedNames()
	if saved == nil {
		return
	}
	saved.version = min(saved.version, n.Rec.V-1) // the commit has raised the record's version
	if len(c.savedNames) >= maxKept {
		clear(c.savedNames)
	}
	c.savedNames[n.Rec.Ino] = saved
}
