package boltstore

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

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
