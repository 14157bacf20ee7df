package boltstore

import (
	"errors"
	"maps"
	"slices"
	"testing"
)

// TestDamagedFirstKeys damages the first key of a page, and then deletes rows. bbolt finds a page
// in its parent by that key. If it merged the page, the parent would keep the link to it, and the
// new tree would have its rows twice.
func TestDamagedFirstKeys(t *testing.T) {
	m := newModelStore(t, 14)
	for i := range 1500 {
		if i%20 == 0 {
			must(t, m.changeRows(0, modelKeys, 0))
		}
		path := m.findPath(m.keys[m.rnd.IntN(modelKeys)])
		page := int64(path[1+m.rnd.IntN(len(path)-1)]) * smallPage
		firstKey := page + pageHead + int64(readPage(m.readPageAt(page)).count)*pageElement
		undo := m.flipBit(firstKey+1, 1)
		from := m.rnd.IntN(modelKeys)
		err := m.changeRows(from, from+m.rnd.IntN(40), 0.8)
		undo()
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatalf("round %d: the transaction ends with %v", i, err)
		}
		if m.hasUnpublishedCommit() {
			t.Fatalf("round %d: bbolt has read the page before its check", i)
		}
		m.damaged.Store(false)
		if err := m.checkRows(); err != nil {
			t.Fatalf("round %d: the damage has spread: %v", i, err)
		}
	}
}

// TestCommitReadsOnlyCheckedPages thins out the tree in many ways. Each page that a commit replaces
// must be one whose damage would have ended the transaction before the commit.
func TestCommitReadsOnlyCheckedPages(t *testing.T) {
	m := newModelStore(t, 15)
	for i := range 150 {
		if i%4 == 0 {
			must(t, m.changeRows(0, modelKeys, 0))
		}
		change := m.drawThinningChange()
		unchecked := m.findUncheckedPages(change)
		must(t, m.Write(change))
		for _, id := range unchecked {
			if m.links[id] == 0 {
				t.Fatalf("round %d: the commit has replaced page %d, which had no check", i, id)
			}
		}
	}
}

// drawThinningChange returns a transaction that deletes or empties rows of a range, in any order.
func (m *modelStore) drawThinningChange() func(Batch) error {
	from, share := m.rnd.IntN(modelKeys), m.rnd.Float64()
	isDeleted := map[int]bool{}
	for row := from; row < min(modelKeys, from+60); row++ {
		if m.rnd.Float64() < share {
			isDeleted[row] = m.rnd.IntN(8) > 0
		}
	}
	rows := slices.Sorted(maps.Keys(isDeleted))
	if m.rnd.IntN(2) == 0 {
		m.rnd.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	}
	return func(b Batch) (err error) {
		for _, row := range rows {
			if isDeleted[row] {
				err = errors.Join(err, b.Delete(m.keys[row]))
			} else {
				err = errors.Join(err, b.Put(m.keys[row], []byte{}))
			}
		}
		return err
	}
}

// findUncheckedPages returns the pages that may have a wrong sum while change runs up to its
// commit. It commits nothing.
func (m *modelStore) findUncheckedPages(change func(Batch) error) (ids []int) {
	errUnchecked := errors.New("the transaction is ready for its commit")
	for id, links := range m.links {
		if links == 0 {
			continue
		}
		m.sums.byPage[id]++
		err := m.Write(func(b Batch) error {
			must(m.t, change(b))
			b.(*boltBatch).checkMergePartners()
			return errUnchecked
		})
		m.sums.byPage[id]--
		m.damaged.Store(false)
		if errors.Is(err, errUnchecked) {
			ids = append(ids, id)
		}
	}
	return ids
}
