package boltstore

import (
	"bytes"

	"go.etcd.io/bbolt"
)

// View reads the rows of one moment, for one goroutine. Its results are valid until Release and
// must not be changed. Get and Seek panic with ErrDamaged at a wrong page.
type View interface {
	Get(key []byte) []byte  // nil if the key has no row
	Seek(key []byte) Cursor // the first row whose key is not smaller
	Release()
}

// Cursor points to a row. Behind the last row or before the first, its key is nil. Next and Prev
// panic with ErrDamaged at a wrong page.
//
// A cursor that goes from Seek(nil) to the end also adds up the rows, and panics if the store has
// another sum. Such a scan makes a copy, and may hold a page for minutes after its check.
type Cursor interface {
	Row() (key, val []byte)
	Next()
	Prev() // also from behind the last row
}

// boltView walks bbolt's tree itself, so that it can check each page.
type boltView struct {
	tx      *bbolt.Tx
	file    mappedFile
	buckets diskPage   // see Store
	checked [32]uint64 // ids of pages that this view has checked; pages share slots
}

// Read opens a view of the current rows. Later writes do not change the view.
func (s *Store) Read() (View, error) {
	v, err := s.openView()
	if err != nil {
		return nil, err
	}
	return v, nil
}

// openView opens a view of the last published commit. bbolt may be one commit ahead; its
// transaction then also keeps the pages which that commit has replaced.
func (s *Store) openView() (*boltView, error) {
	s.publishing.RLock()
	defer s.publishing.RUnlock()
	tx, err := s.db.Begin(false)
	if err != nil {
		return nil, err
	}
	if uint64(tx.ID()) < s.sums.tx { // bbolt has left a damaged header for the older one
		s.damaged.Store(true)
	}
	if s.IsDamaged() {
		_ = tx.Rollback()
		return nil, ErrDamaged
	}
	return s.newView(tx), nil
}

// newView returns a view that ends with tx. The caller holds publishing or writing.
func (s *Store) newView(tx *bbolt.Tx) *boltView {
	return &boltView{tx: tx, file: s.mapFile(tx, s.sums.byPage), buckets: s.buckets}
}

func (v *boltView) Release() { _ = v.tx.Rollback() } // fails only if called twice

// loadPage returns a page that the view has checked, now or lately.
func (v *boltView) loadPage(id uint64) diskPage {
	slot := &v.checked[id%uint64(len(v.checked))]
	if *slot == id {
		return v.file.readUnchecked(id)
	}
	p := v.file.readChecked(id)
	*slot = id
	return p
}

// loadTopPage returns the top page of the rows.
func (v *boltView) loadTopPage() diskPage {
	bucket := v.buckets.val(0)
	if top := native.Uint64(bucket); top != 0 {
		return v.loadPage(top)
	}
	return inlineBucketPage(bucket)
}

// storedSum returns the sum over all rows, as the transactions have kept it.
func (v *boltView) storedSum() uint64 { return be.Uint64(inlineBucketPage(v.buckets.val(1)).val(0)) }

func (v *boltView) Get(key []byte) []byte {
	p := v.loadTopPage()
	for p.flags == pageBranch {
		p = v.loadPage(p.child(p.findElement(key)))
	}
	return place{p, p.findElement(key)}.valueOf(key)
}

// place is an element of a page. In a leaf, it may lie before the first row or behind the last.
type place struct {
	diskPage
	at int
}

func (p place) hasElement(i int) bool { return i >= 0 && i < p.count }

// valueOf returns the value at this place of a leaf, or nil if the place does not have the key.
func (p place) valueOf(key []byte) []byte {
	if !p.hasElement(p.at) || !bytes.Equal(p.key(p.at), key) {
		return nil
	}
	return p.val(p.at)
}

// appendPath appends the places that lead to a key, from the top page to the key's leaf.
func (v *boltView) appendPath(path []place, key []byte) []place {
	for p := v.loadTopPage(); ; {
		at := p.findElement(key)
		path = append(path, place{p, at})
		if p.flags != pageBranch {
			return path
		}
		p = v.loadPage(p.child(at))
	}
}

// movePath moves the end of a path to the next element of its level for step 1, and to the previous
// one for -1. It reports false, and changes nothing, if there is none. Only the top page can be
// empty.
func (v *boltView) movePath(path []place, step int) bool {
	depth := len(path) - 1
	for depth >= 0 && !path[depth].hasElement(path[depth].at+step) {
		depth--
	}
	if depth < 0 {
		return false
	}
	path[depth].at += step
	for ; depth+1 < len(path); depth++ {
		above := &path[depth]
		below := place{diskPage: v.loadPage(above.child(above.at))}
		if step < 0 {
			below.at = below.count - 1
		}
		path[depth+1] = below
	}
	return true
}

func (v *boltView) Seek(key []byte) Cursor {
	c := &boltCursor{view: v, whole: key == nil}
	c.path = v.appendPath(c.usualPath[:0], key)
	c.path[len(c.path)-1].at-- // the row may be the first of the next leaf
	c.moveBy(1)
	if c.key != nil {
		c.ahead.beginScan(c.key)
	}
	c.addRowToSum()
	return c
}

type boltCursor struct {
	view      *boltView
	path      []place
	usualPath [5]place // saves an allocation
	key, val  []byte
	ahead     readAhead
	whole     bool   // the cursor has passed all rows before its own
	sum       uint64 // of those and its own, if whole
}

func (c *boltCursor) Row() (key, val []byte) { return c.key, c.val }

func (c *boltCursor) Next() {
	c.moveBy(1)
	if c.key != nil {
		c.ahead.noteRowAndPrefetch(c.key)
	}
	c.addRowToSum()
}

func (c *boltCursor) Prev() {
	c.whole = false
	c.moveBy(-1)
}

// moveBy goes to the next row for step 1, and to the previous one for -1.
func (c *boltCursor) moveBy(step int) {
	leaf := &c.path[len(c.path)-1]
	if !c.view.movePath(c.path, step) {
		leaf.at = max(-1, min(leaf.at+step, leaf.count))
		c.key, c.val = nil, nil
		return
	}
	c.key, c.val = leaf.key(leaf.at), leaf.val(leaf.at)
}

// addRowToSum adds the cursor's row to its sum. Behind the last row, it checks the sum.
func (c *boltCursor) addRowToSum() {
	switch {
	case !c.whole:
	case c.key != nil:
		c.sum += RowSum(c.key, c.val)
	case c.sum != c.view.storedSum():
		c.view.file.store.panicDamaged()
	}
}
