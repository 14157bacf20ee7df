package boltstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// bbolt has no checksums of its data pages. So each transaction also updates the sum over all rows,
// and Open reads the pages itself before bbolt sees the file. Open always reads the branches,
// because they show which pages are free. Without saved sums (sums_saved.go), it makes a full
// check: it also reads the leaves, compares the rows with their sum, and computes the sums of the
// pages. All later reads trust those sums, so the full check must refuse any change that matters.

var sumName = []byte("sum") // of the bucket, and of its only key

// tree is the result of reading a store's pages.
type tree struct {
	header
	file   *os.File
	sum    uint64          // the stored sum over all rows
	firsts atomic.Uint64   // sum over each leaf's first key and page, according to the branches
	leaves []atomic.Uint64 // a bit for the first page of each leaf
	used   []atomic.Uint64 // a bit for every other page in use
	reads  atomic.Int64    // pages that were read
	lone   atomic.Bool     // a branch has only one child

	sums         []uint32 // see pageSums.byPage
	hasSavedSums bool     // otherwise the full check fills in sums
}

const (
	readers   = 32  // goroutines, so that the disk gets many random reads at once
	scanPages = 256 // pages per read in a scan of all pages
)

// readTree reads the branches of the store in f, and the leaves too unless saved has the sums of
// its pages. No other process may have f open. Kind Corrupt: the file is damaged, or the sums are
// those of another file.
func readTree(f *os.File, saved []byte) (t *tree, err error) {
	h, err := readHeader(f)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if h.pageSize < 512 || h.pages > uint64(info.Size())/uint64(h.pageSize) {
		return nil, lcfs.Errorf("check state", lcfs.Corrupt, "it ends too soon")
	}
	words := h.pages/64 + 1
	t = &tree{header: h, file: f, leaves: make([]atomic.Uint64, words), used: make([]atomic.Uint64, words)}
	t.sums = parseSavedSums(saved, h)
	t.hasSavedSums = t.sums != nil
	if !t.hasSavedSums {
		t.sums = make([]uint32, h.pages)
	}
	err = catchPanic(func() {
		if top := t.checkBuckets(); top != 0 {
			t.readBranches(top)
			t.scanLeaves()
		}
	})
	if err != nil {
		return nil, lcfs.E("check state", lcfs.Corrupt, err)
	}
	return t, nil
}

// catchPanic runs f and returns its panic as an error. Code that reads pages panics at a malformed
// one.
func catchPanic(f func()) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	f()
	return nil
}

// runParallel runs f for 0 to n-1 in several goroutines, and panics if a call has panicked.
func runParallel(n, goroutines int, f func(i int)) {
	if n == 1 {
		f(0)
		return
	}
	var running sync.WaitGroup
	var next atomic.Int64
	errs := make([]error, min(n, goroutines))
	for g := range errs {
		running.Go(func() {
			errs[g] = catchPanic(func() {
				for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
					f(int(i))
				}
			})
		})
	}
	running.Wait()
	if err := errors.Join(errs...); err != nil {
		panic(err)
	}
}

// markPageOnce sets a page's bit, and panics if the bit was set already.
func markPageOnce(of []atomic.Uint64, id uint64) {
	if of[id/64].Or(1<<(id%64))&(1<<(id%64)) != 0 {
		panic(fmt.Sprintf("page %d has two places", id))
	}
}

// recordBranch marks the pages of a branch or of the root as used, and records their sum.
func (t *tree) recordBranch(p diskPage) {
	for more := range 1 + p.more {
		markPageOnce(t.used, p.id()+more)
	}
	if !t.hasSavedSums {
		t.sums[p.id()] = sumPage(p)
	}
}

// checkBuckets checks both buckets and returns the root page of the rows. 0 means that the rows are
// so few that their bucket is inline, like the bucket of the sum.
func (t *tree) checkBuckets() (top uint64) {
	root := t.loadPage(t.root, pageLeaf)
	t.recordBranch(root)
	names := root.checkedKeys(nil, nil)
	if len(names) == 0 {
		return 0 // the process died right after it created the file
	}
	hasNames := slices.EqualFunc(names, [][]byte{bucketName, sumName}, bytes.Equal)
	if !hasNames || root.elementFlags(0) != ofBucket || root.elementFlags(1) != ofBucket {
		panic("its buckets are not those that were made")
	}
	sum := checkInlineBucket(root.val(1))
	hasOneRow := sum.count == 1 && sum.elementFlags(0) == 0
	if !hasOneRow || !bytes.Equal(sum.key(0), sumName) || len(sum.val(0)) != 8 {
		panic("there is no sum of its rows")
	}
	t.sum = be.Uint64(sum.val(0))
	if top = native.Uint64(root.val(0)); top == 0 {
		var have, firsts atomic.Uint64
		t.sumLeafRows(checkInlineBucket(root.val(0)), 0, &have, &firsts)
		if have.Load() != t.sum {
			panic(otherRows)
		}
	}
	return top
}

// checkInlineBucket returns the page in a bucket's value, and panics unless the bucket is inline.
func checkInlineBucket(val []byte) diskPage {
	p := inlineBucketPage(val[:len(val):len(val)])
	if native.Uint64(val) != 0 || p.id() != 0 || p.flags != pageLeaf {
		panic("an inline bucket is malformed")
	}
	return p
}

const otherRows = "its rows are not those that were written"

// readBranches reads all pages above the leaves, level by level. All leaves have the same depth.
func (t *tree) readBranches(top uint64) {
	height := 0
	for id := top; ; height++ {
		p := t.loadPage(id, 0)
		if p.flags == pageLeaf {
			break
		}
		id = p.child(0)
	}
	if height == 0 {
		t.recordLeaf(t.loadPage(top, pageLeaf).checkedKeys(nil, nil), top)
		return
	}
	type branch struct {
		id         uint64
		least, end []byte // the keys below this branch are in [least, end)
	}
	level := []branch{{id: top}}
	for ; height > 0; height-- {
		below := make([][]branch, len(level))
		runParallel(len(level), readers, func(i int) {
			p := t.loadPage(level[i].id, pageBranch)
			t.recordBranch(p)
			if p.count == 1 {
				t.lone.Store(true)
			}
			keys := append(p.checkedKeys(level[i].least, level[i].end), level[i].end)
			if level[i].id != top && !bytes.Equal(keys[0], level[i].least) {
				panic(fmt.Sprintf("page %d begins with another key than its parent has for it", level[i].id))
			}
			for j, key := range keys[:p.count] {
				if height == 1 {
					t.recordLeaf(keys[j:], p.child(j))
				} else {
					below[i] = append(below[i], branch{p.child(j), key, keys[j+1]})
				}
			}
		})
		level = slices.Concat(below...)
	}
}

// recordLeaf records a leaf page, whose first key is keys[0].
func (t *tree) recordLeaf(keys [][]byte, id uint64) {
	if id >= t.pages {
		panic(fmt.Sprintf("there is no page %d", id))
	}
	markPageOnce(t.leaves, id)
	if len(keys) > 0 {
		t.firsts.Add(RowSum(keys[0], be.AppendUint64(nil, id)))
	}
}

// scanLeaves finds the overflow pages of the leaves. A full check also verifies and sums the
// leaves. The order of keys across leaves needs no check of its own: sum proves which rows exist,
// and firsts proves where each leaf begins.
func (t *tree) scanLeaves() {
	isFull := !t.hasSavedSums
	var sum, firsts atomic.Uint64
	blocks := int((t.pages + scanPages - 1) / scanPages)
	runParallel(blocks, readers, func(i int) {
		from := uint64(i) * scanPages
		end := min(from+scanPages, t.pages)
		var block []byte
		if isFull {
			block = t.readPages(from, end-from)
		}
		for id := from; id < end; id++ {
			var p diskPage
			switch {
			case !isPageMarked(t.leaves, id):
				continue
			case isFull:
				p = t.parsePage(id, block[(id-from)*uint64(t.pageSize):], pageLeaf)
				if id+p.more >= end {
					p = t.loadPage(id, pageLeaf)
				}
				p = readWholePage(p.b, int(t.pageSize))
				t.sumLeafRows(p, id, &sum, &firsts)
				t.sums[id] = sumPage(p)
			case id+1 == t.pages || isPageMarked(t.leaves, id+1) || isPageMarked(t.used, id+1):
				continue // the leaf cannot have an overflow page
			default:
				p = t.loadPage(id, pageLeaf)
			}
			for more := range p.more {
				markPageOnce(t.used, id+1+more)
			}
		}
	})
	if isFull && (sum.Load() != t.sum || firsts.Load() != t.firsts.Load()) {
		panic(otherRows)
	}
}

// sumLeafRows adds the rows of a leaf to sum, and its first key to firsts.
func (t *tree) sumLeafRows(p diskPage, id uint64, sum, firsts *atomic.Uint64) {
	for i, key := range p.checkedKeys(nil, nil) {
		if p.elementFlags(i) != 0 {
			panic(fmt.Sprintf("page %d has what is no row", id))
		}
		if i == 0 {
			firsts.Add(RowSum(key, be.AppendUint64(nil, id)))
		}
		sum.Add(RowSum(key, p.val(i)))
	}
}

func isPageMarked(of []atomic.Uint64, id uint64) bool { return of[id/64].Load()&(1<<(id%64)) != 0 }

// freePages lists the unused pages.
func (t *tree) freePages() (list []uint64) {
	for i := range t.used {
		for free := ^(t.used[i].Load() | t.leaves[i].Load()); free != 0; free &= free - 1 {
			if id := uint64(i*64 + bits.TrailingZeros64(free)); id >= 2 && id < t.pages {
				list = append(list, id)
			}
		}
	}
	return list
}

// writeFreeList appends the free list to the file and commits it with a new header, as a
// transaction does. Without the list, bbolt would read all pages again and keep their ids in a map.
func (t *tree) writeFreeList() error {
	free := t.freePages()
	var b []byte
	b = native.AppendUint64(b, t.pages)
	b = native.AppendUint16(b, pageFree)
	b = native.AppendUint16(b, uint16(min(len(free), 0xFFFF)))
	bytes := pageHead + 8*(1+len(free))
	b = native.AppendUint32(b, uint32(bytes/int(t.pageSize)))
	if len(free) >= 0xFFFF { // the count does not fit into the head, so it comes first
		b = native.AppendUint64(b, uint64(len(free)))
	}
	for _, id := range free {
		b = native.AppendUint64(b, id)
	}
	pages := uint64(bytes)/uint64(t.pageSize) + 1
	b = append(b, make([]byte, pages*uint64(t.pageSize)-uint64(len(b)))...)
	h := t.header
	h.free, h.pages, h.tx = t.pages, t.pages+pages, t.tx+1
	if _, err := t.file.WriteAt(b, int64(t.pages)*int64(t.pageSize)); err != nil {
		return err
	}
	if err := t.file.Sync(); err != nil {
		return err
	}
	if _, err := t.file.WriteAt(h.appendTo(nil), int64(h.tx%2)*int64(t.pageSize)); err != nil {
		return err
	}
	return t.file.Sync()
}

// Open checks a store and opens it, or creates an empty one. If SaveSums has saved the sums of the
// last transaction, Open checks only the tree above the rows. Kind Corrupt: the file is damaged.
// Kind VersionMismatch: the file has an unknown version of bbolt's format, and stays unchanged.
// ErrDamaged: a page differs from its sum, and a second Open makes a full check.
//
// The Builder of 0.4 and earlier could leave a branch with only one child, on which bbolt panics.
// Open rebuilds such a file, if the disk has room for a copy: see Store.NeedsRebuild.
func Open(path string) (*Store, error) {
	t, err := checkFile(path)
	if err != nil {
		return nil, err
	}
	if t == nil {
		return OpenUnchecked(path)
	}
	s, err := openWithSums(path, pageSums{root: t.root, byPage: t.sums})
	if err == nil && t.lone.Load() {
		return s.openRebuilt(path)
	}
	return s, err
}

// checkFile checks a store's file, and writes its free list. It returns nil if the file is missing
// or empty.
func checkFile(path string) (*tree, error) {
	saved, err := takeSavedSums(path)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer disk.Unlock(f) // bbolt locks the file next
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, lcfs.E("check state", lcfs.Unavailable, err)
	}
	if info, err := f.Stat(); err != nil || info.Size() == 0 {
		return nil, err
	}
	t, err := readTree(f, saved)
	if lcfs.KindOf(err) == lcfs.Corrupt && saved != nil { // only the full check condemns a file
		t, err = readTree(f, nil)
	}
	if err != nil {
		return nil, err
	}
	if err = t.writeFreeList(); IsFull(err) {
		err = nil // on a full disk bbolt finds the free pages itself; commands may then free space
	}
	return t, err
}
