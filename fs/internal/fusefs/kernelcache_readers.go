package fusefs

import (
	"slices"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/caller"
	"lcfs/pkg/lcfs"
)

const (
	maxReaders = 64                     // threads tracked for one file
	turn       = 20 * time.Millisecond  // processor time after which a thread has surely copied a page
	maxTurn    = 300 * time.Millisecond // the longest that a larger size waits for readers
)

// reader is a thread that has read a file. Before each read, the kernel asks for the file's
// attributes on the thread's behalf.
type reader struct {
	thread uint32
	asked  atomic.Uint32 // how often the thread has asked for attributes
	asks   atomic.Bool   // the thread waits for such an answer
}

// reader returns the record of a thread that may read the kernel's pages of a file. It returns nil
// if the kernel has no pages of the file, or if the thread cannot be tracked.
func (h *handles) reader(ino lcfs.Ino, thread uint32) *reader {
	if thread == 0 { // the thread is outside this pid namespace
		return nil
	}
	h.mu.RLock()
	c := h.content[ino]
	var r *reader
	if c != nil {
		r = c.reader(thread)
	}
	h.mu.RUnlock()
	if c != nil && r == nil {
		r = h.addReader(c, thread)
	}
	return r
}

// asking records that a thread asks for the attributes of a file before it reads the file. The
// caller must call answered before it sends the answer.
func (h *handles) asking(ino lcfs.Ino, thread uint32) (answered func()) {
	r := h.reader(ino, thread)
	if r == nil {
		return func() {}
	}
	r.asked.Add(1)
	r.asks.Store(true)
	return func() { r.asks.Store(false) }
}

func (c *content) reader(thread uint32) *reader {
	if i := slices.IndexFunc(c.readers, func(r *reader) bool { return r.thread == thread }); i >= 0 {
		return c.readers[i]
	}
	return nil
}

// addReader begins to track a thread. It returns nil if the file has too many readers.
func (h *handles) addReader(c *content, thread uint32) *reader {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(c.readers) == maxReaders && slices.ContainsFunc(c.readers, (*reader).hasEnded) {
		c.readers = slices.DeleteFunc(slices.Clone(c.readers), (*reader).hasEnded)
	}
	if len(c.readers) == maxReaders {
		return nil
	}
	r := &reader{thread: thread}
	c.readers = append(c.readers, r)
	return r
}

// hasEnded reports whether the thread has gone. It runs under the lock that all requests need, so
// it must not read /proc.
func (r *reader) hasEnded() bool { return caller.IsGone(r.thread) }

// leavePages waits until no other thread copies from pages of a file that the kernel has just
// dropped, or for maxTurn at most. In a read, the kernel finds the pages first and checks the
// file's size afterwards. If the size has grown in between, the thread gets the zeros behind the
// old end. The gap is usually shorter than a microsecond, but the thread may wait in it for the
// next page or for a processor.
func (h *handles) leavePages(r *request, ino lcfs.Ino) {
	h.mu.RLock()
	var readers []*reader
	if c := h.content[ino]; c != nil {
		readers = c.readers // safe without the lock: its elements are never overwritten
	}
	h.mu.RUnlock()
	var left []func() bool
	for _, other := range readers {
		if other.thread != r.thread && !other.asks.Load() {
			left = append(left, h.copying(other, ino))
		}
	}
	pause, until := 20*time.Microsecond, time.Now().Add(maxTurn)
	for {
		left = slices.DeleteFunc(left, func(copying func() bool) bool { return !copying() })
		if len(left) == 0 || time.Now().After(until) {
			return
		}
		time.Sleep(pause)
		pause = min(2*pause, time.Millisecond)
	}
}

// copying returns a function that reports whether the thread may still be in its current read.
func (h *handles) copying(r *reader, ino lcfs.Ino) func() bool {
	asked, before := r.asked.Load(), caller.StateOf(r.thread)
	return func() bool {
		now := caller.StateOf(r.thread)
		switch {
		case now.Gone || r.asked.Load() != asked:
			return false
		case now.Runnable:
			return now.CPUTime-before.CPUTime < turn
		}
		return caller.IsReading(r.thread, ino, h.dev)
	}
}
