package fusefs

import (
	"slices"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/caller"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	maxReaders    = 64                     // threads tracked for one file
	copyTime      = 20 * time.Millisecond  // processor time after which a thread has surely copied a page
	maxReaderWait = 300 * time.Millisecond // the longest that a larger size waits for readers
)

// fileReader is a thread that has read a file. Before each read, the kernel asks for the file's
// attributes on the thread's behalf.
type fileReader struct {
	thread uint32
	asked  atomic.Uint32 // how often the thread has asked for attributes
	asks   atomic.Bool   // the thread waits for such an answer
}

// trackReader returns the record of a thread that may read the kernel's pages of a file. It returns
// nil if the kernel has no pages of the file, or if the thread cannot be tracked.
func (h *handles) trackReader(ino lcfs.Ino, thread uint32) *fileReader {
	if thread == 0 { // the thread is outside this pid namespace
		return nil
	}
	h.mu.RLock()
	c := h.caches[ino]
	var r *fileReader
	if c != nil {
		r = c.findReader(thread)
	}
	h.mu.RUnlock()
	if c != nil && r == nil {
		r = h.addReader(c, thread)
	}
	return r
}

// noteGetattr records that a thread asks for the attributes of a file before it reads the file. The
// caller must call answered before it sends the answer.
func (h *handles) noteGetattr(ino lcfs.Ino, thread uint32) (answered func()) {
	r := h.trackReader(ino, thread)
	if r == nil {
		return func() {}
	}
	r.asked.Add(1)
	r.asks.Store(true)
	return func() { r.asks.Store(false) }
}

func (c *inodeCache) findReader(thread uint32) *fileReader {
	if i := slices.IndexFunc(c.readers, func(r *fileReader) bool { return r.thread == thread }); i >= 0 {
		return c.readers[i]
	}
	return nil
}

// addReader begins to track a thread. It returns nil if the file has too many readers.
func (h *handles) addReader(c *inodeCache, thread uint32) *fileReader {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(c.readers) == maxReaders && slices.ContainsFunc(c.readers, (*fileReader).hasEnded) {
		c.readers = slices.DeleteFunc(slices.Clone(c.readers), (*fileReader).hasEnded)
	}
	if len(c.readers) == maxReaders {
		return nil
	}
	r := &fileReader{thread: thread}
	c.readers = append(c.readers, r)
	return r
}

// hasEnded reports whether the thread has gone. It runs under the lock that all requests need, so
// it must not read /proc.
func (r *fileReader) hasEnded() bool { return caller.IsGone(r.thread) }

// awaitReaders waits until no other thread copies from pages of a file that the kernel has just
// dropped, or for maxReaderWait at most. In a read, the kernel finds the pages first and checks the
// file's size afterwards. If the size has grown in between, the thread gets the zeros behind the
// old end. The gap is usually shorter than a microsecond, but the thread may wait in it for the
// next page or for a processor.
func (h *handles) awaitReaders(r *request, ino lcfs.Ino) {
	h.mu.RLock()
	var readers []*fileReader
	if c := h.caches[ino]; c != nil {
		readers = c.readers // safe without the lock: its elements are never overwritten
	}
	h.mu.RUnlock()
	var left []func() bool
	for _, other := range readers {
		if other.thread != r.thread && !other.asks.Load() {
			left = append(left, h.watchRead(other, ino))
		}
	}
	if len(left) > 0 {
		awaitCopies(left)
	}
}

// awaitCopies waits until each function has returned false once, or for maxReaderWait at most.
func awaitCopies(left []func() bool) {
	_, watch := wait.After(maxReaderWait)
	defer watch.Stop()
	for pause := 20 * time.Microsecond; ; {
		left = slices.DeleteFunc(left, func(copying func() bool) bool { return !copying() })
		if len(left) == 0 || watch.Elapsed() > maxReaderWait {
			return
		}
		time.Sleep(pause)
		pause = min(2*pause, time.Millisecond)
	}
}

// watchRead returns a function that reports whether the thread may still be in its current read.
func (h *handles) watchRead(r *fileReader, ino lcfs.Ino) func() bool {
	asked, before := r.asked.Load(), caller.StateOf(r.thread)
	return func() bool {
		now := caller.StateOf(r.thread)
		switch {
		case now.Gone || r.asked.Load() != asked:
			return false
		case now.Runnable:
			return now.CPUTime-before.CPUTime < copyTime
		}
		return caller.IsReading(r.thread, ino, h.dev)
	}
}
