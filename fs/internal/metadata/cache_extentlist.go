package metadata

import (
	"iter"
	"slices"
	"sort"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// blockExtents is the most extents in one block of an extentList.
const blockExtents = 128

// extentList holds the disjoint extents of a window in ascending order. A database's window has
// thousands, so they lie in blocks, and a change moves only those of one block.
type extentList struct {
	blocks [][]meta.Extent // none is empty
	count  int
}

// newExtentList takes over ascending extents.
func newExtentList(rows []meta.Extent) extentList {
	l := extentList{slices.Collect(slices.Chunk(rows, blockExtents)), len(rows)}
	for i := 0; len(l.blocks) > 1 && i < len(l.blocks); i++ {
		l.blocks[i] = slices.Clone(l.blocks[i]) // one block must not keep the memory of all
	}
	return l
}

// all yields every extent, also one that a lying master has put outside the file.
func (l *extentList) all() iter.Seq[meta.Extent] {
	return func(yield func(meta.Extent) bool) {
		for _, rows := range l.blocks {
			for _, e := range rows {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// overlapping yields the extents that overlap r. The list must not change meanwhile.
func (l *extentList) overlapping(r lcfs.Range) iter.Seq[meta.Extent] {
	return func(yield func(meta.Extent) bool) {
		for b, i := l.firstEndingAfter(r.Off); b < len(l.blocks); b, i = b+1, 0 {
			for _, e := range l.blocks[b][i:] {
				if e.Off >= r.End() || !yield(e) {
					return
				}
			}
		}
	}
}

func (l *extentList) overlaps(r lcfs.Range) bool {
	b, i := l.firstEndingAfter(r.Off)
	return b < len(l.blocks) && l.blocks[b][i].Off < r.End()
}

// firstEndingAfter returns the place of the first extent that ends after off. Without one, block is
// the number of blocks.
func (l *extentList) firstEndingAfter(off int64) (block, index int) {
	block = sort.Search(len(l.blocks), func(b int) bool { return l.blocks[b][len(l.blocks[b])-1].Range().End() > off })
	if block == len(l.blocks) {
		return block, 0
	}
	rows := l.blocks[block]
	return block, sort.Search(len(rows), func(i int) bool { return rows[i].Range().End() > off })
}

// remove removes and returns the extents that overlap r.
func (l *extentList) remove(r lcfs.Range) []meta.Extent {
	old := slices.Collect(l.overlapping(r))
	l.count -= len(old)
	b, i := l.firstEndingAfter(r.Off)
	for left := len(old); left > 0; i = 0 {
		n := min(left, len(l.blocks[b])-i)
		rows := slices.Delete(l.blocks[b], i, i+n)
		if left -= n; len(rows) == 0 {
			l.blocks = slices.Delete(l.blocks, b, b+1)
			continue
		}
		if len(rows) < cap(rows)/4 {
			rows = slices.Clone(rows)
		}
		l.blocks[b] = rows
		b++
	}
	return old
}

// insert inserts an extent into a hole.
func (l *extentList) insert(e meta.Extent) {
	if l.count++; l.count == 1 {
		l.blocks = append(l.blocks, []meta.Extent{e})
		return
	}
	b, i := l.firstEndingAfter(e.Off)
	if b == len(l.blocks) {
		b, i = b-1, len(l.blocks[b-1])
	}
	rows := slices.Insert(l.blocks[b], i, e)
	if half := len(rows) / 2; len(rows) > blockExtents {
		l.blocks, rows = slices.Insert(l.blocks, b+1, slices.Clone(rows[half:])), slices.Clone(rows[:half])
	}
	l.blocks[b] = rows
}
