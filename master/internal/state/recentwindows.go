package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// lately has which windows of files were changed last, so that a mount that knows a large file need
// not read the records of all its windows again. It is no part of the state: masters have different
// ones, a start empties it, and it forgets. Whoever uses it checks what he gets against the digest
// in the inode's record, and reads everything where something is missing.
type recentWindows struct {
	// by inode, in the order of versions: new ones go to the first map, and once that has
	// maxLately the second is dropped
	files [2]map[lcfs.Ino][]windowChange
	n     int // in the first
}

const maxLately = 1 << 16

type windowChange struct {
	v     uint64 // of the inode, with this change
	index uint32
}

// note remembers the windows that a commit has changed.
func (l *recentWindows) note(c *meta.Commit) {
	if len(c.Windows) == 0 {
		return
	}
	if l.n >= maxLately || l.files[0] == nil {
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

// since returns windows of a file, from one on, that were changed after a version of it, in order.
func (l *recentWindows) since(ino lcfs.Ino, v uint64, from uint32) (list []uint32) {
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

// windows returns the records of those windows that since returns, at most MaxList.
func (l *recentWindows) windows(v *View, ino lcfs.Ino, since uint64, from uint32) (windows []meta.Window) {
	list := l.since(ino, since, from)
	for _, i := range list[:min(len(list), MaxList)] {
		if w, ok := v.Window(ino, i); ok {
			windows = append(windows, w)
		}
	}
	return windows
}
