package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// recentWindows remembers which windows of files changed recently, so that a mount that has cached
// a large file need not read all its window records again. This cache is not replicated: it differs
// between masters, starts empty and evicts entries. The mount checks the result against the digest
// in the inode's record, and reads all windows if some are missing.
type recentWindows struct {
	// The changes by inode, in the order of versions. New changes go to the first map. Once that
	// has maxRecent changes, it replaces the second map.
	files [2]map[lcfs.Ino][]windowChange
	n     int // in the first
}

const maxRecent = 1 << 16

type windowChange struct {
	v     uint64 // of the inode, with this change
	index uint32
}

// recordCommit remembers the windows that a commit has changed.
func (l *recentWindows) recordCommit(c *meta.Commit) {
	if len(c.Windows) == 0 {
		return
	}
	if l.n >= maxRecent || l.files[0] == nil {
		l.files[0], l.files[1], l.n = map[lcfs.Ino][]windowChange{}, l.files[0], 0
	}
	versions := make(map[lcfs.Ino]uint64, len(c.Inodes))
	for i := range c.Inodes {
		versions[c.Inodes[i].Ino] = c.Inodes[i].V
	}
	for _, w := range c.Windows {
		l.files[0][w.Ino] = append(l.files[0][w.Ino], windowChange{versions[w.Ino], w.Index})
	}
	l.n += len(c.Windows)
}

// changedSince returns, in order, the windows of a file from index from on that changed after
// version v.
func (l *recentWindows) changedSince(ino lcfs.Ino, v uint64, from uint32) (list []uint32) {
	for _, file := range l.files {
		for _, c := range slices.Backward(file[ino]) {
			if c.v <= v {
				break
			}
			if c.index >= from {
				list = append(list, c.index)
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// readChangedSince returns the records of at most MaxList of the windows that changedSince lists.
func (l *recentWindows) readChangedSince(v *View, ino lcfs.Ino, since uint64, from uint32) (windows []meta.Window) {
	list := l.changedSince(ino, since, from)
	for _, i := range list[:min(len(list), MaxList)] {
		if w, ok := v.Window(ino, i); ok {
			windows = append(windows, w)
		}
	}
	return windows
}
