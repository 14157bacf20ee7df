package store

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	keepCached = 64 << 20 // bytes
	dropAtOnce = 1 << 20  // bytes; less is not worth a system call
)

// pageCacheWindow lists the bytes that were synced last. They stay in the kernel's page cache,
// while older written bytes are evicted until they are read. There are three reasons. The mount
// that wrote the bytes has its own cache. Bytes that mounts read deserve the memory more. And
// recently used pages take new bytes up to eight times as fast as memory that a virtual machine
// must request from its host.
type pageCacheWindow struct {
	limit int64

	mu     sync.Mutex
	pieces []fileRange // the oldest first; guarded by mu
	bytes  int64       // of pieces; guarded by mu
}

type fileRange struct {
	file *os.File
	off  int64
	n    int64
}

// add records a synced piece of a file, and evicts the oldest pieces above the limit.
func (c *pageCacheWindow) add(p fileRange) {
	c.mu.Lock()
	c.pieces = append(c.pieces, p)
	c.bytes += p.n
	var old []fileRange
	for ; c.bytes > c.limit; c.pieces = c.pieces[1:] {
		old = append(old, c.pieces[0])
		c.bytes -= c.pieces[0].n
	}
	c.mu.Unlock()
	for _, p := range old {
		fadviseRange(p.file, p.off, p.n, unix.FADV_DONTNEED)
	}
}

// fadviseRange gives the kernel a hint about a range of a file (fadvise).
func fadviseRange(f *os.File, off, n int64, advice int) {
	if c, err := f.SyscallConn(); err == nil {
		_ = c.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), off, n, advice) })
	}
}
