package boltstore

import (
	"bytes"
	"slices"
	"sync/atomic"
	"time"
)

// PrefetchPages reads the leaves for these keys into the page cache, many at once. It sorts keys.
//
// PrefetchPages reads the file instead of the mapping. A page fault blocks one of Go's few
// processors until the disk answers, so a handful of faults would stall the whole process. The
// branches are few, and usually cached. A wrong branch ends the call, and IsDamaged reports it.
func (s *Store) PrefetchPages(keys [][]byte) {
	v, err := s.openView() // keeps the pages from changing
	if err != nil {
		return // the store is closed or damaged
	}
	defer v.Release()
	leaves := v.findLeaves(keys)
	runParallel((len(leaves)+leavesInRow-1)/leavesInRow, readers, func(i int) {
		var b [1]byte
		for _, id := range leaves[i*leavesInRow : min((i+1)*leavesInRow, len(leaves))] {
			if !s.recent.has(id) {
				_, _ = s.file.ReadAt(b[:], int64(id)*int64(s.page))
				s.recent.add(id)
			}
		}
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
// the branches. It reads only branches and the first leaf, and sorts keys. The ids are valid until
// the next Write. A wrong page ends the call, and IsDamaged reports it.
func (s *Store) FindLeaves(keys [][]byte) (ids []uint64) {
	v, err := s.openView()
	if err != nil {
		return nil // the store is closed or damaged
	}
	defer v.Release()
	return v.findLeaves(keys)
}

// findLeaves sorts keys, and returns the leaves that would hold them.
func (v *boltView) findLeaves(keys [][]byte) (ids []uint64) {
	top := native.Uint64(v.buckets.val(0))
	if top == 0 || len(keys) == 0 { // top 0: the bucket is inline
		return nil
	}
	slices.SortFunc(keys, bytes.Compare)
	_ = CatchDamage(func() {
		height := len(v.appendPath(nil, nil)) - 1 // all leaves have the same depth
		ids = v.appendLeaves(nil, top, height, keys)
	})
	return ids
}

// appendLeaves appends the leaves for sorted keys below a page, which lies height levels above
// them.
func (v *boltView) appendLeaves(ids []uint64, id uint64, height int, keys [][]byte) []uint64 {
	if height == 0 {
		return append(ids, id)
	}
	p := v.loadPage(id)
	for len(keys) > 0 {
		i, n := p.findElement(keys[0]), len(keys)
		if i+1 < p.count {
			n, _ = slices.BinarySearchFunc(keys, p.key(i+1), bytes.Compare)
		}
		ids = v.appendLeaves(ids, p.child(i), height-1, keys[:n])
		keys = keys[n:]
	}
	return ids
}
