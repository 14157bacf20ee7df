package fusefs

import (
	"maps"
	"sync"
	"sync/atomic"

	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// maxCaches bounds handles.caches, not counting open files. The kernel has to read the pages of
// an evicted file again.
const maxCaches = 1 << 16

// inodeCache describes the kernel's cache of one inode: the pages of a file, or the names of a
// directory.
type inodeCache struct {
	state     uint64 // ops.File.Content when the kernel began to cache
	reported  fileVersion
	cachedEnd atomic.Int64    // the kernel has no page of a file from this offset on
	readers   []*fileReader   // threads that have read the file
	notifying sync.Mutex      // held while the kernel is notified that another mount has changed the file
	refused   atomic.Int64    // refused writes whose pages dropRefusedPages has yet to drop
	lacksMode atomic.Bool     // see takeModeTurn
	record    handover.Record // zero for a directory
}

// The words of a handover.Pages.
const (
	pagesIno    = iota
	pagesSize   // inodeCache.reported.size
	pagesSetACL // see noteSetACL
)

// setReported is called with handles.mu held.
func (c *inodeCache) setReported(now fileVersion) {
	c.reported = now
	c.record.Set(pagesSize, uint64(now.size))
}

// fileVersion is the version and size of a file as reported to the kernel.
type fileVersion struct {
	read uint64 // ops.Attr.Read
	size int64
}

// keepOrRestartCache reports whether the kernel's cache of an inode is still valid. If not, it
// records that the kernel begins a new cache. mu is held.
func (h *handles) keepOrRestartCache(ino lcfs.Ino, state uint64, told fileVersion) bool {
	c := h.caches[ino]
	if c != nil && c.state == state {
		return true
	}
	if c == nil {
		if len(h.caches) >= maxCaches+len(h.files) {
			h.forgetClosed()
		}
		c = &inodeCache{reported: told}
		h.caches[ino] = c
	}
	c.state = state
	return false
}

// forgetClosed evicts the inodes that are not open files from caches. mu is held.
func (h *handles) forgetClosed() {
	open := map[lcfs.Ino]bool{}
	for _, f := range h.files {
		open[f.Ino] = true
	}
	maps.DeleteFunc(h.caches, func(ino lcfs.Ino, c *inodeCache) bool {
		if !open[ino] {
			c.record.Drop()
		}
		return !open[ino]
	})
}

// refreshPages makes the kernel drop its pages of a file that another mount has changed, and tells
// the kernel the new size. It runs before each answer with the file's attributes.
//
// The kernel drops pages by itself if an answer has another size or mtime than it knows. That is
// not enough: the mtime can be set back, and the kernel adopts a larger size before it drops the
// pages. A program that reads in between gets the zeros behind the old end of the last page. So
// does a program that has found the page earlier: see awaitReaders.
//
// The kernel ignores the attributes in an answer if, since its request, it has written to the file
// or got a notification about it. So refreshPages sends the larger size in a notification, too.
// Only an answer can lower the size, so a shorter file gets no notification. refreshPages must
// therefore know every size that the kernel has: see noteTruncation and noteGrowth.
func (h *handles) refreshPages(r *request, a *ops.Attr) {
	now := fileVersion{a.Read, a.Size}
	c, before, old := h.checkPages(a.Ino, now)
	if c == nil || before == now || !a.IsFile() {
		return
	}
	if now.size < before.size && !old { // a write of this mount has overtaken the request
		return
	}
	if now.size >= before.size && (old || a.Trust == 0) { // otherwise the kernel itself has extended the file
		r.Done() // pages that are being read are locked, so another reader must answer those reads
		c.notifying.Lock()
		defer c.notifying.Unlock()
		if c, before, old = h.checkPages(a.Ino, now); c == nil || before == now {
			return
		}
		if old {
			r.conn.invalidate(a.Ino, 0)
		}
		if now.size > before.size {
			h.awaitReaders(r, a.Ino)
			r.conn.raiseSize(a.Ino, now.size)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.reported == before { // otherwise another request has told the kernel something else meanwhile
		c.setReported(now)
	}
}

// refreshLockedPages is like refreshPages, for an answer to a lock, which has no attributes. It
// shows the previous holder's writes to mappings and to splice, which do not ask for them.
func (h *handles) refreshLockedPages(r *request, a *ops.Attr) {
	_, before, isOld := h.checkPages(a.Ino, fileVersion{a.Read, a.Size})
	switch {
	case !isOld:
	case a.Size >= before.size:
		h.refreshPages(r, a)
	default: // only the next answer with attributes can lower the size
		r.Done()
		r.conn.invalidate(a.Ino, 0)
	}
}

// noteSetACL records that a program sets a file's access control list. The list changes the mode,
// which the kernel learns only from a later answer.
func (h *handles) noteSetACL(ino lcfs.Ino) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if c := h.caches[ino]; c != nil {
		c.record.Set(pagesSetACL, 1)
		if c.reported.read == unknown { // as after a takeover
			c.lacksMode.Store(true)
		}
	}
}

// takeModeTurn reports whether an answer must go without refreshPages. That happens once after a
// takeover, for the files of noteSetACL: the notification would make the kernel ignore the answer,
// and check permissions against the earlier mode.
func (h *handles) takeModeTurn(a *ops.Attr) bool {
	c, before, _ := h.checkPages(a.Ino, fileVersion{})
	return before == fileVersion{unknown, a.Size} && c.lacksMode.Swap(false)
}

// checkPages returns the record of the kernel's cache of a file (nil if there is none) and the
// state last reported to the kernel. old says whether the cached pages are stale for a file in the
// state now.
func (h *handles) checkPages(ino lcfs.Ino, now fileVersion) (c *inodeCache, before fileVersion, old bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if c = h.caches[ino]; c == nil {
		return nil, before, false
	}
	return c, c.reported, now.read != c.reported.read || h.bypassed[ino] > 0
}

// noteTruncation records that a program has truncated a file to size. The kernel knows that size
// already.
func (h *handles) noteTruncation(r *request, ino lcfs.Ino, size int64) {
	h.resizes.noteTruncation(r, ino, size)
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.caches[ino]; c != nil {
		c.setReported(fileVersion{c.reported.read, min(c.reported.size, size)})
	}
}

// noteGrowth records that the answer to a program's change raises the kernel's size of a file to
// end, if the file was shorter.
func (h *handles) noteGrowth(ino lcfs.Ino, end uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.caches[ino]; c != nil && c.reported.size < int64(end) {
		c.setReported(fileVersion{c.reported.read, int64(end)})
	}
}

// dropRefusedPages makes the kernel drop its pages of a file after a write has failed or was short.
// The kernel has put all bytes of the write into the pages, and may keep them.
//
// The write may hold a page locked until its answer, so another goroutine sends the notification.
// The next read or open does not depend on that goroutine: it finds the pages marked as stale.
func (h *handles) dropRefusedPages(conn *conn, ino lcfs.Ino) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.caches[ino]
	if c == nil {
		return
	}
	c.state, c.reported.read = unknown, unknown
	if c.refused.Add(1) == 1 {
		conn.running.Go(func() {
			for n := int64(1); n > 0; n = c.refused.Add(-n) {
				conn.invalidate(ino, 0)
			}
		})
	}
}

// OutdatePages makes the next open, lock or answer with attributes drop the kernel's pages of a
// file. It does not block.
func (s *Server) OutdatePages(ino lcfs.Ino) {
	h := s.fs.files.handles
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.caches[ino]; c != nil {
		c.state, c.reported.read = unknown, unknown
	}
}

// doubtKernelCache makes the next answer with attributes drop the kernel's pages of a file, and
// tell the kernel the size. A handler has recorded an answer that the kernel has not got.
func (h *handles) doubtKernelCache(ino lcfs.Ino) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.caches[ino]; c != nil {
		c.state = unknown
		c.setReported(fileVersion{read: unknown})
	}
}

// writeBypassingCache runs a write that does not go through the kernel's pages of a file, and makes
// the kernel drop the pages from off on. Linux 6.1 would keep them. Linux 6.12 drops them after the
// answer, but other programs may learn the new size before that.
func (f *files) writeBypassingCache(r *request, ino lcfs.Ino, off int64, write func() error) error {
	f.handles.countBypass(ino, 1)
	defer f.handles.countBypass(ino, -1)
	err := write()
	if c := f.handles.cacheOf(ino); c == nil {
		return err
	} else if !c.lowerCachedEnd(off) { // as in a new file: this saves the way through the holder
		r.conn.invalidate(ino, -1)
		return err
	}
	r.Done() // as in refreshPages
	r.conn.invalidate(ino, off)
	f.handles.awaitReaders(r, ino)
	return err
}

func (h *handles) countBypass(ino lcfs.Ino, by int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bypassed[ino] += by; h.bypassed[ino] == 0 {
		delete(h.bypassed, ino)
	}
}

// cacheOf returns nil if the kernel has no pages of a file.
func (h *handles) cacheOf(ino lcfs.Ino) *inodeCache {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.caches[ino]
}

// largestPage bounds the size of the kernel's pages, and of its folios.
const largestPage = 2 << 20

// noteCachedEnd is called before a read or write that may put the bytes before end into the
// kernel's pages.
func (h *handles) noteCachedEnd(ino lcfs.Ino, end uint64) {
	c, reach := h.cacheOf(ino), int64(min(end, lcfs.MaxFileSize))+largestPage
	for c != nil {
		if old := c.cachedEnd.Load(); old >= reach || c.cachedEnd.CompareAndSwap(old, reach) {
			return
		}
	}
}

// lowerCachedEnd reports whether the kernel may have pages from off on. If so, the caller drops
// them.
func (c *inodeCache) lowerCachedEnd(off int64) bool {
	for {
		if old := c.cachedEnd.Load(); old <= off || c.cachedEnd.CompareAndSwap(old, off) {
			return old > off
		}
	}
}
