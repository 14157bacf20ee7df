package boltstore

import (
	"bytes"
	"os"
	"runtime/debug"
	"unsafe"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// Verify reads the next rows, at most limit, while the store is in use. After the last row it
// compares their sum with the stored sum, and returns more = false. Kind Corrupt: the store is
// damaged. One goroutine at a time may call Verify.
func (s *Store) Verify(limit int) (more bool, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the file is mapped
	err = s.db.View(func(tx *bbolt.Tx) error {               // fills the cache before writes are locked out
		return catchPanic(func() { sumFrom(tx, s.seen, limit, s.ahead.noteRowAndPrefetch) })
	})
	if err != nil {
		return false, lcfs.E("check state", lcfs.Corrupt, err)
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	err = s.db.View(func(tx *bbolt.Tx) error {
		return catchPanic(func() {
			sum, next := sumFrom(tx, s.seen, limit, func([]byte) {})
			s.seen, s.seenSum = next, s.seenSum+sum
			if more = next != nil; more {
				return
			}
			if s.seenSum != be.Uint64(tx.Bucket(sumName).Get(sumName)) {
				panic(otherRows)
			}
			s.seenSum = 0
		})
	})
	if err != nil {
		return false, lcfs.E("check state", lcfs.Corrupt, err)
	}
	return more, nil
}

// readAhead asks the kernel to read ahead where leaves follow one another in the file, as most do.
// bbolt turns the kernel's own read-ahead off, which suits the random reads of commands.
type readAhead struct {
	end  uintptr // end address of the last request
	size uintptr
}

const maxAhead = 1 << 20

// beginScan records the first row of a scan.
func (a *readAhead) beginScan(key []byte) { a.rangeToPrefetch(memoryAddress(key)) }

func memoryAddress(key []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(key))) }

// noteRowAndPrefetch records the next row of a scan, and prefetches the pages behind it.
func (a *readAhead) noteRowAndPrefetch(key []byte) {
	if at, size := a.rangeToPrefetch(memoryAddress(key)); size > 0 {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, at, size, unix.MADV_WILLNEED) // only advice
	}
}

// rangeToPrefetch returns the range to prefetch for a row at this address; size 0 means none.
func (a *readAhead) rangeToPrefetch(row uintptr) (at, size uintptr) {
	page := uintptr(os.Getpagesize())
	at = row &^ (page - 1)
	switch {
	case at-(a.end-a.size) < a.size:
		return 0, 0
	case at-a.end <= a.size:
		a.size = min(2*a.size, maxAhead)
	default:
		a.size = page
	}
	a.end = at + a.size
	return at, a.size
}

// sumFrom adds up at most limit rows from a key on, and calls each before it reads a row. next is
// the key of the following row, or nil at the end. It panics if the keys do not ascend: a damaged
// key would lead Verify back to earlier rows, and Verify would never reach the last one.
func sumFrom(tx *bbolt.Tx, from []byte, limit int, each func(key []byte)) (sum uint64, next []byte) {
	c := tx.Bucket(bucketName).Cursor()
	key, val := c.Seek(from)
	if key != nil && bytes.Compare(key, from) < 0 {
		panic(otherRows)
	}
	for ; key != nil && limit > 0; limit-- {
		each(key)
		sum += RowSum(key, val)
		previous := key
		if key, val = c.Next(); key != nil && bytes.Compare(key, previous) <= 0 {
			panic(otherRows)
		}
	}
	return sum, bytes.Clone(key)
}
