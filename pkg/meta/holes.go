package meta

import (
	"cmp"
	"slices"

	"lcfs/pkg/lcfs"
)

// hole is a range [from, to) of a file that no extent touches.
type hole struct {
	ino      lcfs.Ino
	from, to int64
}

// holes lists, in order, the holes that a Commit has found before its new extents. Rows.Last may
// have to pass many deleted rows, so a Commit must not search the same hole for each extent.
type holes []hole

// find returns the index of the first hole that ends at or behind an offset.
func (hs holes) find(ino lcfs.Ino, off int64) int {
	i, _ := slices.BinarySearchFunc(hs, off, func(h hole, off int64) int {
		return cmp.Or(cmp.Compare(h.ino, ino), cmp.Compare(h.to, off))
	})
	return i
}

// add inserts a hole that overlaps no other.
func (hs *holes) add(h hole) {
	if h.from < h.to {
		*hs = slices.Insert(*hs, hs.find(h.ino, h.to), h)
	}
}

// fill takes [from, to) out of the hole that contains it, and reports whether there is one.
func (hs *holes) fill(ino lcfs.Ino, from, to int64) bool {
	i := hs.find(ino, to)
	if i == len(*hs) || (*hs)[i].ino != ino || (*hs)[i].from > from {
		return false
	}
	h := (*hs)[i]
	*hs = slices.Delete(*hs, i, i+1)
	hs.add(hole{ino, h.from, from})
	hs.add(hole{ino, to, h.to})
	return true
}
