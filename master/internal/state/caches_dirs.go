package state

import (
	"iter"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// recentDirs remembers the recent changes in directories, so that a mount need not read a cached
// directory again. Like recentWindows, this cache is not replicated and evicts entries. It knows
// from which command on it is complete.
type recentDirs struct {
	// New changes go to the first generation. Once that has maxRecent rows, it replaces the second.
	generations [2]dirGeneration
	rows        int // in the first
}

type dirGeneration struct {
	after   uint64 // the log index after which the generation begins
	changes map[lcfs.Ino][]dirChange
}

// dirChange is the part of one commit that the lease on one directory covers.
type dirChange struct {
	index          uint64
	inodes         []lcfs.Ino // without the new ones
	version        uint64     // of the directory, with this change; 0: the directory is new or unchanged
	removed, added [][]byte   // meta.Dentry
}

// newRecentDirs returns the cache for a state that has applied the commands up to index.
func newRecentDirs(index uint64) recentDirs {
	first := dirGeneration{after: index, changes: map[lcfs.Ino][]dirChange{}}
	return recentDirs{generations: [2]dirGeneration{first, {after: index}}}
}

// recordCommit remembers a commit that has taken effect at a log index.
func (l *recentDirs) recordCommit(index uint64, c *meta.Commit) {
	if l.rows >= maxRecent {
		full := l.generations[0]
		*l = newRecentDirs(index - 1)
		l.generations[1] = full
	}
	byDir := map[lcfs.Ino]*dirChange{}
	for i := range c.Inodes {
		n := &c.Inodes[i]
		if n.V == 1 { // no mount has an older record, or older names
			continue
		}
		change := byDir[n.Home()]
		if change == nil {
			change = &dirChange{index: index}
			byDir[n.Home()] = change
		}
		change.inodes = append(change.inodes, n.Ino)
		if n.IsDir() {
			change.version = n.V
		}
	}
	for i := range c.Removed {
		if change := byDir[c.Removed[i].Parent]; change != nil {
			change.removed = append(change.removed, c.Removed[i].Append(nil))
		}
	}
	for i := range c.Dentries {
		if change := byDir[c.Dentries[i].Parent]; change != nil {
			change.added = append(change.added, c.Dentries[i].Append(nil))
		}
	}
	for dir, change := range byDir {
		l.generations[0].changes[dir] = append(l.generations[0].changes[dir], *change)
		l.rows += len(change.inodes) + len(change.removed) + len(change.added)
	}
}

// newestFirst yields the remembered changes of a directory.
func (l *recentDirs) newestFirst(dir lcfs.Ino) iter.Seq[*dirChange] {
	return func(yield func(*dirChange) bool) {
		for _, g := range l.generations {
			changes := g.changes[dir]
			for i := range slices.Backward(changes) {
				if !yield(&changes[i]) {
					return
				}
			}
		}
	}
}

// ChangedNames returns the rows that a directory has lost and gained after one of its versions. It
// may miss some, and returns none if more than limit rows have changed.
func (v *View) ChangedNames(dir lcfs.Ino, version uint64, limit int) (removed, added [][]byte) {
	if v.r.hidesInode(dir) {
		return nil, nil
	}
	for c := range v.r.m.recentDirs.newestFirst(dir) {
		if c.version != 0 && c.version <= version {
			break
		}
		if len(removed)+len(added)+len(c.removed)+len(c.added) > limit {
			return nil, nil
		}
		removed, added = append(removed, c.removed...), append(added, c.added...)
	}
	return meta.NetRows(removed, added)
}

// ChangedUnderLease returns the inodes with the home dir that commits after a log index have
// changed, except by creating them. ok is false if the list would be incomplete.
func (v *View) ChangedUnderLease(dir lcfs.Ino, index uint64) (inos []lcfs.Ino, ok bool) {
	recent := &v.r.m.recentDirs
	if v.r.hidesInode(dir) || index < recent.generations[1].after {
		return nil, false
	}
	for c := range recent.newestFirst(dir) {
		if c.index <= index {
			break
		}
		inos = append(inos, c.inodes...)
	}
	slices.Sort(inos)
	return slices.Compact(inos), true
}
