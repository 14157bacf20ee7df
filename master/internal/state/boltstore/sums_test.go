package boltstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"lcfs/pkg/lcfs"
)

const (
	smallPage = 1024
	modelKeys = 200
)

// modelStore is a store that does not sync, with the rows that it must have. Its small pages and
// long keys give few rows a tree of three levels.
type modelStore struct {
	*Store
	t    *testing.T
	path string
	keys [][]byte
	rows [][]byte // the value of each key, or nil
	rnd  *rand.Rand
}

func newModelStore(t *testing.T, seed uint64) *modelStore {
	m := &modelStore{t: t, path: filepath.Join(t.TempDir(), "db"), rows: make([][]byte, modelKeys),
		rnd: rand.New(rand.NewPCG(seed, 0))}
	for i := range modelKeys {
		m.keys = append(m.keys, fmt.Appendf(nil, "%04d%070d", 2*i, 0))
	}
	db, err := bbolt.Open(m.path, 0o600, &bbolt.Options{PageSize: smallPage, NoSync: true})
	must(t, err)
	must(t, db.Close())
	m.Store, err = Open(m.path)
	must(t, err)
	m.db.NoSync = true
	t.Cleanup(func() { _ = m.Close() })
	must(t, m.changeRows(0, modelKeys, 0))
	return m
}

// changeRows deletes this share of the keys in [from, to), and gives the others new values.
func (m *modelStore) changeRows(from, to int, deleted float64) error {
	next := slices.Clone(m.rows)
	err := m.Write(func(b Batch) (err error) {
		for i := from; i < min(to, modelKeys) && err == nil; i++ {
			if m.rnd.Float64() < deleted {
				next[i], err = nil, b.Delete(m.keys[i])
				continue
			}
			next[i] = fmt.Appendf(nil, "value%020d", m.rnd.Uint64())
			if m.rnd.IntN(50) == 0 { // needs overflow pages
				next[i] = bytes.Repeat(next[i], 60)
			}
			err = b.Put(m.keys[i], next[i])
		}
		return err
	})
	if err == nil {
		m.rows = next
	}
	return err
}

// changeSomeRows changes a few leaves. It often deletes so much that bbolt merges them.
func (m *modelStore) changeSomeRows() error {
	from := m.rnd.IntN(modelKeys)
	return m.changeRows(from, from+1+m.rnd.IntN(12), []float64{0, 0.1, 0.9}[m.rnd.IntN(3)])
}

// checkRows fails the test at a wrong answer of a new view. It returns ErrDamaged or nil.
func (m *modelStore) checkRows() error {
	v, err := m.Read()
	if err != nil {
		return err
	}
	defer v.Release()
	return CatchDamage(func() { m.checkView(v, m.rows) })
}

// checkView reads all rows with a cursor, with Get, and with a cursor again but backwards.
func (m *modelStore) checkView(v View, rows [][]byte) {
	c := v.Seek([]byte{0}) // not nil, so that the sum of the rows does not help
	expect := func(wantKey, wantVal []byte) {
		if key, val := c.Row(); !bytes.Equal(key, wantKey) || !bytes.Equal(val, wantVal) {
			m.t.Fatalf("a cursor has %.6q = %.30q, want %.6q = %.30q", key, val, wantKey, wantVal)
		}
	}
	for i, want := range rows {
		if got := v.Get(m.keys[i]); !bytes.Equal(got, want) {
			m.t.Fatalf("row %d is %.30q, want %.30q", i, got, want)
		}
		if want != nil {
			expect(m.keys[i], want)
			c.Next()
		}
	}
	expect(nil, nil)
	for i, want := range slices.Backward(rows) {
		if want != nil {
			c.Prev()
			expect(m.keys[i], want)
		}
	}
	c.Prev()
	expect(nil, nil)
}

func (m *modelStore) readPageAt(offset int64) []byte {
	b := make([]byte, smallPage)
	_, err := m.file.ReadAt(b, offset-offset%smallPage)
	must(m.t, err)
	return b
}

// flipBit changes a bit of the file. undo changes it back, unless bbolt has reused the page.
func (m *modelStore) flipBit(offset int64, bit int) (undo func()) {
	page := m.readPageAt(offset)
	flip := func() {
		page[offset%smallPage] ^= 1 << bit
		_, err := m.file.WriteAt(page[offset%smallPage:][:1], offset)
		must(m.t, err)
	}
	flip()
	return func() {
		if bytes.Equal(m.readPageAt(offset), page) {
			flip()
		}
	}
}

// findPath returns the ids of the pages that lead to a key, the root page first.
func (m *modelStore) findPath(key []byte) []uint64 {
	v, err := m.openView()
	must(m.t, err)
	defer v.Release()
	ids := []uint64{m.sums.root}
	for _, p := range v.appendPath(nil, key) {
		ids = append(ids, p.id())
	}
	return ids
}

// findValue returns the offset in the file of a row's value.
func (m *modelStore) findValue(row int) int64 {
	path := m.findPath(m.keys[row])
	leaf := int64(path[len(path)-1]) * smallPage
	b := make([]byte, 8*smallPage)
	_, err := m.file.ReadAt(b, leaf)
	must(m.t, err)
	return leaf + int64(bytes.Index(b, m.rows[row]))
}

// hasUnpublishedCommit reports whether the file is ahead of the views.
func (m *modelStore) hasUnpublishedCommit() bool {
	h, err := readHeader(m.file)
	must(m.t, err)
	return h.tx != m.sums.tx
}

// TestFlippedBits flips one bit at a time anywhere in the file of an open store, and then reads all
// rows. Every other time, a transaction meets the damage first. No answer may be wrong, and no
// damage may remain once the bit is right again.
func TestFlippedBits(t *testing.T) {
	const flips = 2000
	m, found := newModelStore(t, 1), map[string]int{}
	for i := range flips {
		undo := m.flipBit(m.rnd.Int64N(m.Size()), m.rnd.IntN(8))
		var err error
		if i%2 == 0 {
			err = m.changeSomeRows()
		}
		finder := "a transaction"
		if err == nil {
			finder, err = "a view", m.checkRows()
		}
		undo()
		if err == nil {
			continue
		}
		if !errors.Is(err, ErrDamaged) || !m.IsDamaged() {
			t.Fatalf("flip %d: %s fails with %v", i, finder, err)
		}
		found[finder]++
		if m.hasUnpublishedCommit() {
			t.Fatalf("flip %d: bbolt has read the page before its check", i)
		}
		m.damaged.Store(false)
		if err := m.checkRows(); err != nil {
			t.Fatalf("flip %d has spread: %v", i, err)
		}
	}
	t.Logf("of %d flips, these were found: %v", flips, found)
	if found["a view"] < flips/10 || found["a transaction"] < flips/100 {
		t.Error("too few flips have met a page that is in use")
	}
}

// TestViewsOutliveCommits keeps views open while transactions shrink the tree to nothing and grow
// it again. The sums that the transactions keep must be those of a full check.
func TestViewsOutliveCommits(t *testing.T) {
	m := newModelStore(t, 2)
	var views []View
	var rows [][][]byte
	for i := range 200 {
		if i%50 == 20 {
			must(t, m.changeRows(i/50, modelKeys, 1))
		}
		must(t, m.changeSomeRows())
		v, err := m.Read()
		must(t, err)
		views, rows = append(views, v), append(rows, m.rows)
		if len(views) > 3 {
			n := m.rnd.IntN(len(views))
			m.checkView(views[n], rows[n])
			views[n].Release()
			views, rows = slices.Delete(views, n, n+1), slices.Delete(rows, n, n+1)
		}
	}
	for _, v := range views {
		v.Release()
	}
	full, err := readTree(m.file, nil)
	must(t, err)
	for id, want := range full.sums {
		if got := m.sums.byPage[id] * uint32(m.links[id]); got != want {
			t.Errorf("page %d has the sum %#x and %d links, want %#x", id, m.sums.byPage[id], m.links[id], want)
		}
	}
}

// TestViewBeforePublication opens a view between a commit and its sums. The view has the old rows,
// and bbolt must keep their pages, although its own transaction reads the new ones.
func TestViewBeforePublication(t *testing.T) {
	m := newModelStore(t, 3)
	var v View
	must(t, m.Write(func(b Batch) error {
		b.(*boltBatch).rows.Tx().OnCommit(func() { v, _ = m.Read() })
		return b.Delete(m.keys[0])
	}))
	defer v.Release()
	old := m.rows
	for range 3 {
		must(t, m.changeRows(0, modelKeys, 0))
	}
	m.checkView(v, old)
}

// TestSeek looks for each key, and between the keys.
func TestSeek(t *testing.T) {
	m := newModelStore(t, 4)
	v, err := m.Read()
	must(t, err)
	defer v.Release()
	keys := slices.Concat([][]byte{nil}, m.keys, [][]byte{nil})
	for i := range modelKeys + 1 {
		for _, sought := range [][]byte{keys[i+1], append(slices.Clone(keys[i]), 0)} {
			if sought == nil {
				continue
			}
			c := v.Seek(sought)
			at, _ := c.Row()
			c.Prev()
			if before, _ := c.Row(); !bytes.Equal(at, keys[i+1]) || !bytes.Equal(before, keys[i]) {
				t.Fatalf("Seek(%.6q) finds %.6q behind %.6q", sought, at, before)
			}
		}
	}
}

// TestTransactionChecksFirst damages each page that bbolt would read for a deletion. The
// transaction must end before it writes, and the store must refuse all further work.
func TestTransactionChecksFirst(t *testing.T) {
	const from, to = 100, 120
	for name, findPage := range map[string]func(m *modelStore) uint64{
		"root":   func(m *modelStore) uint64 { return m.findPath(m.keys[from])[0] },
		"branch": func(m *modelStore) uint64 { return m.findPath(m.keys[from])[2] },
		"leaf":   func(m *modelStore) uint64 { return m.findPath(m.keys[from])[3] },
		"header": func(m *modelStore) uint64 { return m.sums.tx % 2 },
		"neighbor": func(m *modelStore) uint64 {
			row := to
			for m.findPath(m.keys[row])[3] == m.findPath(m.keys[to-1])[3] {
				row++
			}
			must(t, m.changeRows(to, row, 1))
			return m.findPath(m.keys[row])[3]
		},
	} {
		m := newModelStore(t, 5)
		undo := m.flipBit(int64(findPage(m))*smallPage+40, 0)
		if err := m.changeRows(from, to, 1); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: the transaction ends with %v", name, err)
		}
		undo()
		if m.hasUnpublishedCommit() {
			t.Errorf("%s: the transaction was committed", name)
		}
		for _, err := range []error{m.checkRows(), m.changeRows(0, 1, 0), m.SaveSums()} {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("%s: a later call returns %v", name, err)
			}
		}
	}
}

// TestDamageDuringCommit damages a leaf after the transaction has checked it, so that bbolt copies
// a wrong row. Neither a view nor the next Open may trust the copy.
func TestDamageDuringCommit(t *testing.T) {
	m := newModelStore(t, 6)
	offset := m.findValue(1)
	err := m.Write(func(b Batch) error {
		err := b.Put(m.keys[0], []byte("new"))
		m.flipBit(offset, 0)
		return err
	})
	if !errors.Is(err, ErrDamaged) || !m.hasUnpublishedCommit() {
		t.Fatalf("the transaction ends with %v", err)
	}
	if err := errors.Join(m.checkRows(), m.Close()); !errors.Is(err, ErrDamaged) {
		t.Errorf("a view ends with %v", err)
	}
	if _, err := Open(m.path); lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("the next Open ends with %v", err)
	}
}

// TestDamageBehindCheck damages a leaf after a cursor has checked it. A scan of all rows must still
// fail.
func TestDamageBehindCheck(t *testing.T) {
	m := newModelStore(t, 7)
	v, err := m.Read()
	must(t, err)
	defer v.Release()
	c := v.Seek(nil)
	m.flipBit(m.findValue(1), 0)
	err = CatchDamage(func() {
		for range modelKeys {
			c.Next()
		}
	})
	if err == nil {
		t.Error("the scan has ended well")
	}
}

// TestUnreadablePage cuts the file off. A read of the mapping then faults, as after an error of the
// disk.
func TestUnreadablePage(t *testing.T) {
	m := newModelStore(t, 8)
	must(t, m.file.Truncate(int64(os.Getpagesize())))
	if err := m.checkRows(); !errors.Is(err, ErrDamaged) {
		t.Errorf("a view ends with %v", err)
	}
}

// TestViewBelowDamagedHeader damages the newer header. bbolt then opens the previous transaction,
// which would not keep the view's pages from being reused.
func TestViewBelowDamagedHeader(t *testing.T) {
	m := newModelStore(t, 13)
	for range 5 { // the file stops growing
		must(t, m.Write(func(Batch) error { return nil }))
	}
	m.flipBit(int64(m.sums.tx%2)*smallPage+40, 0)
	if err := m.checkRows(); !errors.Is(err, ErrDamaged) {
		t.Errorf("a view ends with %v", err)
	}
}

// TestPrefetchBelowDamagedBranch must not crash, and must report the damage.
func TestPrefetchBelowDamagedBranch(t *testing.T) {
	m := newModelStore(t, 9)
	for _, prefetch := range []func([][]byte){m.PrefetchPages, func(keys [][]byte) { m.FindLeaves(keys) }} {
		for _, offset := range []int64{11, 15, 19, 23, 29} { // the high bytes of counts and of an element
			undo := m.flipBit(int64(m.findPath(m.keys[100])[2])*smallPage+offset, 6)
			prefetch(m.keys)
			if !m.damaged.Swap(false) {
				t.Errorf("damage at byte %d was not found", offset)
			}
			undo()
		}
	}
}

// TestFullCheckLaundersNothing damages the bytes that give the tree its shape. After a full check,
// the store trusts each page. So the check must refuse the file, or the damage must not matter:
// otherwise the master would give wrong answers, or stop after each start.
func TestFullCheckLaundersNothing(t *testing.T) {
	m := newModelStore(t, 10)
	long := slices.IndexFunc(m.rows, func(val []byte) bool { return len(val) > smallPage })
	path := m.findPath(m.keys[long])
	right, err := readTree(m.file, nil)
	must(t, err)
	for i, size := range []int{128, 256, 32, 32} { // the root page, the top page, a branch and a leaf
		for offset := range int64(size) {
			undo := m.flipBit(int64(path[i])*smallPage+offset, int(offset%2))
			if tree, err := readTree(m.file, nil); err == nil {
				m.checkAcceptedFile(tree, right, fmt.Sprintf("byte %d at depth %d", offset, i))
			}
			undo()
		}
	}
}

// checkAcceptedFile uses a copy of a damaged file, which the full check has read as accepted.
func (m *modelStore) checkAcceptedFile(accepted, right *tree, damage string) {
	for _, id := range accepted.freePages() {
		if !slices.Contains(right.freePages(), id) {
			m.t.Fatalf("%s: page %d counts as free", damage, id)
		}
	}
	other := *m
	other.path = m.path + ".copy"
	must(m.t, os.WriteFile(other.path, accepted.readPages(0, accepted.pages), 0o600))
	var err error
	other.Store, err = Open(other.path)
	must(m.t, err)
	other.db.NoSync = true
	if err := errors.Join(other.checkRows(), other.changeRows(0, modelKeys, 0.5), other.checkRows()); err != nil {
		m.t.Errorf("%s: %v", damage, err)
	}
	must(m.t, other.Close())
}

// TestLoweredBranchKey makes a key of the top page smaller, so that it hides rows of the previous
// branch. All keys stay in order.
func TestLoweredBranchKey(t *testing.T) {
	m := newModelStore(t, 11)
	top := int64(m.findPath(nil)[1]) * smallPage
	page := m.readPageAt(top)
	key := readPage(page).key(1)
	copy(key, m.keys[slices.IndexFunc(m.keys, func(k []byte) bool { return bytes.Equal(k, key) })-1])
	_, err := m.file.WriteAt(page, top)
	must(t, err)
	if _, err := readTree(m.file, nil); lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("the full check ends with %v", err)
	}
}

// TestLostOverflowPage lowers a leaf's count of overflow pages. Its rows are still in the file, but
// their last page would count as free.
func TestLostOverflowPage(t *testing.T) {
	m, last := newModelStore(t, 12), []byte("last")
	must(t, m.Write(func(b Batch) error { return b.Put(last, make([]byte, 3*smallPage)) }))
	leaf := int64(m.findPath(last)[3]) * smallPage
	more := readPage(m.readPageAt(leaf)).more
	_, err := m.file.WriteAt(native.AppendUint32(nil, uint32(more-1)), leaf+12)
	must(t, err)
	if _, err := readTree(m.file, nil); lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("the full check ends with %v", err)
	}
}

// TestSavedSums changes the saved sums or their store. Open must make a full check unless the two
// belong together.
func TestSavedSums(t *testing.T) {
	changeSaved := func(change func(b []byte) []byte) func(path string) {
		return func(path string) {
			b, err := os.ReadFile(path + SumsSuffix)
			must(t, err)
			must(t, os.WriteFile(path+SumsSuffix, change(b), 0o600))
		}
	}
	for name, change := range map[string]func(path string){
		"unchanged":   func(string) {},
		"missing":     func(path string) { must(t, os.Remove(path+SumsSuffix)) },
		"cut off":     changeSaved(func(b []byte) []byte { return b[:len(b)-4] }),
		"damaged":     changeSaved(func(b []byte) []byte { b[len(b)/2]++; return b }),
		"mark of 0.5": changeSaved(func([]byte) []byte { return []byte("12 16777216 1798761600.000000000\n") }),
		"stale": func(path string) { // the same pages, in a later transaction
			s, err := OpenUnchecked(path)
			must(t, errors.Join(err, s.Close()))
		},
		"other store": func(path string) { // the same header, over other rows
			other := buildStoreFile(t, 1000).Name()
			b, err := os.ReadFile(other)
			must(t, err)
			b = bytes.ReplaceAll(b, []byte("inode"), []byte("other"))
			must(t, os.WriteFile(other, b, 0o600))
			saveSums(t, other)
			must(t, os.Rename(other+SumsSuffix, path+SumsSuffix))
		},
	} {
		path := buildStoreFile(t, 1000).Name()
		saveSums(t, path)
		change(path)
		tree, err := checkFile(path)
		must(t, err)
		if tree.hasSavedSums != (name == "unchanged") {
			t.Errorf("%s: the saved sums are used: %v", name, tree.hasSavedSums)
		}
		if _, err := os.Stat(path + SumsSuffix); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the saved sums stay: %v", name, err)
		}
		s, err := openWithSums(path, pageSums{root: tree.root, byPage: tree.sums})
		must(t, err)
		if rows := rowsOf(t, s); len(rows) != 1000 {
			t.Errorf("%s: %d rows", name, len(rows))
		}
		must(t, s.Close())
	}
}

// saveSums saves the sums of a closed store's pages as they are.
func saveSums(t testing.TB, path string) {
	s, err := OpenUnchecked(path)
	must(t, err)
	must(t, errors.Join(s.SaveSums(), s.Close()))
}
