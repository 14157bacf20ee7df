package boltstore

import (
	"cmp"
	"slices"
)

// changedLeaves has the leaves that a transaction has changed, by their ids.
type changedLeaves map[uint64]*changedLeaf

type changedLeaf struct {
	rows, bytes int     // with the changes so far
	branches    []place // the path to the leaf; nil until it loses a row
}

// resize adds rows and bytes to the leaf at the end of path.
func (leaves changedLeaves) resize(path []place, rows, bytes int) {
	page := path[len(path)-1]
	leaf := leaves[page.id()]
	if leaf == nil {
		leaf = &changedLeaf{rows: page.count, bytes: page.usedBytes()}
		leaves[page.id()] = leaf
	}
	leaf.rows += rows
	leaf.bytes += bytes
}

// noteDeletion records that the leaf at the end of path has lost a row. The caller has called
// resize for that leaf.
func (leaves changedLeaves) noteDeletion(path []place) {
	last := len(path) - 1
	if leaf := leaves[path[last].id()]; leaf.branches == nil {
		leaf.branches = slices.Clone(path[:last])
	}
}

// findUnderfull returns the paths to the underfull leaves, in the order of their keys. A leaf is
// underfull if it has lost a row, and keeps at most one row or half a page. Only such a leaf starts
// a merge.
func (leaves changedLeaves) findUnderfull(pageSize int) (paths [][]place) {
	for _, leaf := range leaves {
		isSmall := leaf.rows <= 1 || leaf.bytes <= pageSize/2
		if isSmall && leaf.branches != nil {
			paths = append(paths, leaf.branches)
		}
	}
	slices.SortFunc(paths, comparePaths)
	return paths
}

// comparePaths orders two paths of the same length by their keys.
func comparePaths(a, b []place) int {
	return slices.CompareFunc(a, b, func(a, b place) int { return cmp.Compare(a.at, b.at) })
}

// checkMergePartners checks each page that the commit may merge with a changed one. A check after
// the commit would come too late: bbolt finds a page in its parent by the page's first key, so
// damage there leaves a tree that has right sums and wrong rows.
//
// Each underfull leaf causes at most one merge on each level of the tree. The partner is an
// adjacent page of that level, possibly below another parent.
func (b *boltBatch) checkMergePartners() {
	underfull := b.leaves.findUnderfull(b.old.file.store.page)
	if len(underfull) == 0 {
		return
	}
	for _, step := range [...]int{1, -1} {
		for level := range len(underfull[0]) {
			b.checkLevel(underfull, level+1, step)
		}
		slices.Reverse(underfull)
	}
}

// checkLevel checks one more page at this depth for each underfull leaf: to the right for step 1,
// and to the left for -1. The paths to the leaves are sorted in that direction.
func (b *boltBatch) checkLevel(underfull [][]place, depth, step int) {
	var reach []place // the path to the last page that was checked
	for _, path := range underfull {
		if reach == nil || step*comparePaths(path[:depth], reach) > 0 {
			reach = append(reach[:0], path[:depth]...)
		}
		if !b.old.movePath(reach, step) {
			return
		}
		parent := reach[depth-1]
		b.old.loadPage(parent.child(parent.at))
	}
}
