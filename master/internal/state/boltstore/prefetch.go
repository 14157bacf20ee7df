package boltstore

import (
	"bytes"
	"slices"
	"sort"
	"sync/atomic"
	"time"
	"unsafe"

	"go.etcd.io/bbolt"
)

// PrefetchPages reads the leaves for these keys into the page cache, many at once. It sorts keys.
//
// PrefetchPages reads the file instead of the mapping. A page fault blocks one of Go's few
// processors until the disk answers, so a handful of faults would stall the whole process. The
// branches are few, and usually cached.
func (s *Store) PrefetchPages(keys [][]byte) {
	tx, err := s.db.Begin(false) // keeps the pages from changing
	if err != nil {
		return // the store is closed
	}
	defer func() { _ = tx.Rollback() }()
	slices.SortFunc(keys, bytes.Compare)
	// the reader of the rows will notice a damaged page
	_ = catchPanic(func() {
		leaves := s.leavesForKeys(tx, keys)
		runParallel((len(leaves)+leavesInRow-1)/leavesInRow, readers, func(i int) {
			var b [1]byte
			for _, id := range leaves[i*leavesInRow : min((i+1)*leavesInRow, len(leaves))] {
				if !s.recent.has(id) {
					_, _ = s.file.ReadAt(b[:], int64(id)*int64(s.page))
					s.recent.add(id)
				}
			}
		})
	})
}

// recentPages remembers the pages that were read in the last second; most of them are still cached.
// A mount often changes a row soon after reading it, and the store then writes the row. Pages share
// slots, so some are forgotten.
type recentPages [1 << 14]atomic.Uint64 // page id<<16 | nowInHalfSeconds

func nowInHalfSeconds() uint64 { return uint64(time.Now().UnixMilli()) / 500 % (1 << 16) }

func (l *recentPages) add(id uint64) { l[id%uint64(len(l))].Store(id<<16 | nowInHalfSeconds()) }

func (l *recentPages) has(id uint64) bool {
	at := l[id%uint64(len(l))].Load()
	return at>>16 == id && (nowInHalfSeconds()-at)%(1<<16) <= 1
}

const leavesInRow = 8 // leaves that a goroutine reads in one go

// FindLeaves returns the ids of the pages that a transaction would rewrite for these keys, without
// the branches. It reads only branches, and sorts keys. The ids are valid until the next Write.
func (s *Store) FindLeaves(keys [][]byte) (ids []uint64) {
	slices.SortFunc(keys, bytes.Compare)
	// the reader of the rows will notice a closed store or a damaged page
	_ = s.db.View(func(tx *bbolt.Tx) error { return catchPanic(func() { ids = s.leavesForKeys(tx, keys) }) })
	return ids
}

// leavesForKeys returns the leaves that would hold the sorted keys.
func (s *Store) leavesForKeys(tx *bbolt.Tx, keys [][]byte) (ids []uint64) {
	top := uint64(tx.Bucket(bucketName).Root())
	if top == 0 || len(keys) == 0 { // top 0: the bucket is inline
		return nil
	}
	height := 0
	for id := top; ; height++ { // all leaves have the same depth
		var head [pageHead + pageElement]byte
		if _, err := s.file.ReadAt(head[:], int64(id)*int64(s.page)); err != nil {
			panic(err)
		}
		p := readPage(head[:])
		if p.flags != pageBranch {
			break
		}
		id = p.child(0)
	}
	file := *(*unsafe.Pointer)(unsafe.Pointer(&s.db.Info().Data)) // a mapping, not Go's memory
	var below func(id uint64, height int, keys [][]byte)
	below = func(id uint64, height int, keys [][]byte) {
		if height == 0 {
			ids = append(ids, id)
			return
		}
		p := readPage(unsafe.Slice((*byte)(unsafe.Add(file, id*uint64(s.page))), s.page))
		p.b = unsafe.Slice(&p.b[0], (1+int(p.more))*s.page)
		for len(keys) > 0 {
			i := max(1, sort.Search(p.count, func(i int) bool { return bytes.Compare(p.key(i), keys[0]) > 0 }))
			n := 1
			for n < len(keys) && (i == p.count || bytes.Compare(keys[n], p.key(i)) < 0) {
				n++
			}
			below(p.child(i-1), height-1, keys[:n])
			keys = keys[n:]
		}
	}
	below(top, height, keys)
	return ids
}
