package state

import (
	"bytes"
	"slices"
	"sort"
	"sync/atomic"
	"time"
	"unsafe"

	"go.etcd.io/bbolt"
)

// bring reads the last pages from the file. Looking at the rows would bring them, too, but in a
// mapped file: whoever meets a page there that is not in memory keeps one of Go's few processors
// until the disk has answered, and with a handful of them the whole process stands still. What is
// above the last pages is little, and mostly there.
func (s *boltStore) prefetchPages(keys [][]byte) {
	tx, err := s.db.Begin(false) // as long as it lasts, its pages stay what they are
	if err != nil {
		return // another store has taken the place of this one
	}
	defer func() { _ = tx.Rollback() }()
	slices.SortFunc(keys, bytes.Compare)
	// whoever needs the rows will see what is wrong with a page
	_ = try(func() {
		leaves := s.leaves(tx, keys)
		each((len(leaves)+leavesInRow-1)/leavesInRow, readers, func(i int) {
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

// brought remembers pages that were read less than a second ago: most of them are still in
// memory. What a mount asks for it mostly changes soon, and then it is written. Pages share places,
// so some are forgotten.
type recentPages [1 << 14]atomic.Uint64 // page, and behind it the low bits of halfSeconds

func halfSeconds() uint64 { return uint64(time.Now().UnixMilli()) / 500 % (1 << 16) }

func (l *recentPages) add(id uint64) { l[id%uint64(len(l))].Store(id<<16 | halfSeconds()) }

func (l *recentPages) has(id uint64) bool {
	at := l[id%uint64(len(l))].Load()
	return at>>16 == id && (halfSeconds()-at)%(1<<16) <= 1
}

const leavesInRow = 8 // read by one of many goroutines

// leaves returns the pages in which keys stand, if they do. The keys are in order.
func (s *boltStore) leaves(tx *bbolt.Tx, keys [][]byte) (ids []uint64) {
	top := uint64(tx.Bucket(bucketName).Root())
	if top == 0 || len(keys) == 0 { // the rows lie with the name of their bucket
		return nil
	}
	height := 0
	for id := top; ; height++ { // all leaves are equally far below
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
	file := *(*unsafe.Pointer)(unsafe.Pointer(&s.db.Info().Data)) // mapped, and no memory of Go's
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
