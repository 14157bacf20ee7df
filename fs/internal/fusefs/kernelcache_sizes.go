package fusefs

import (
	"maps"
	"sync"
	"sync/atomic"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// maxUnowned bounds the entries of resizeTracker that no RELEASE removes.
const maxUnowned = 1 << 12

// resizeTracker records the calls of this mount's programs that may have made a file longer.
//
// The kernel adopts the new size when the call returns, and ignores other sizes until then. But
// stat shows a program the size in the mount's answer all the same. If that program maps the file,
// it gets SIGBUS behind the kernel's end. So the mount raises the kernel's size before such an
// answer, unless it knows that the call has returned. The kernel runs one such call at a time for
// each file.
type resizeTracker struct {
	mu      sync.Mutex
	last    map[lcfs.Ino]resize // guarded by mu
	unowned int                 // entries added without a handle since the last sweep; guarded by mu

	cuts    atomic.Uint64 // counts truncations
	raising sync.RWMutex  // read while a size is on its way to the kernel
}

// resize is the last call that may have changed the size of a file.
type resize struct {
	thread uint32
	fh     uint64 // 0 for a call by path
	known  int64  // a size that the kernel has adopted
	cut    uint64 // resizes.cuts, no lower than at the file's last truncation
	cutTo  int64  // the size after that truncation; 0 if it is unknown
}

// begin is called before a request changes a file through the handle fh.
func (s *resizeTracker) begin(r *request, ino lcfs.Ino, fh uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if fh == 0 {
		if s.unowned++; s.unowned > maxUnowned {
			s.unowned = 0
			maps.DeleteFunc(s.last, func(_ lcfs.Ino, e resize) bool { return e.fh == 0 })
		}
	}
	e, found := s.last[ino]
	if !found {
		e.cut = s.cuts.Load()
	}
	e.thread, e.fh = r.thread, fh
	s.last[ino] = e
}

// release is called when the kernel has closed a handle, so the calls through it have returned.
func (s *resizeTracker) release(ino lcfs.Ino, fh uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last[ino].fh == fh {
		delete(s.last, ino)
	}
}

// noteTruncation is called between a truncation and its answer. It keeps an earlier and
// greater size from reaching the kernel after that answer.
func (s *resizeTracker) noteTruncation(r *request, ino lcfs.Ino, size int64) {
	if !s.raising.TryLock() {
		r.Done()
		s.raising.Lock()
	}
	defer s.raising.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	cuts := s.cuts.Add(1)
	if e, found := s.last[ino]; found {
		e.known, e.cut, e.cutTo = 0, cuts, size
		s.last[ino] = e
	}
}

// raiseKernelSize is called before an answer that shows a program the size of a file. cuts is the
// count of truncations before the mount got the attributes.
func (s *resizeTracker) raiseKernelSize(r *request, a *ops.Attr, cuts uint64) {
	if !a.IsFile() || !s.kernelMayLag(r, a, cuts) {
		return
	}
	r.Done() // the notification may wait for the page of a write that another reader must answer
	s.raising.RLock()
	defer s.raising.RUnlock()
	if !s.kernelMayLag(r, a, cuts) {
		return
	}
	sent, c, ino, size := make(chan struct{}), r.conn, a.Ino, a.Size
	c.running.Go(func() {
		c.raiseSize(ino, size)
		close(sent)
	})
	late, watch := wait.After(maxReaderWait)
	defer watch.Stop()
	select {
	case <-sent:
	case <-late: // the kernel has raised the size, and waits for the page of a stalled write
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if e, found := s.last[ino]; found {
		e.known = size
		s.last[ino] = e
	}
}

// mayHaveCutOff reports whether the size in a may be from before a truncation to a smaller size.
func (e resize) mayHaveCutOff(a *ops.Attr, cuts uint64) bool { return e.cut > cuts && a.Size > e.cutTo }

// isInDoubt reports whether the size in a may be cut off, or else be newer than the truncation. The
// kernel needs it only in the second case, so the caller must get the attributes again.
func (s *resizeTracker) isInDoubt(a *ops.Attr, cuts uint64) bool {
	if s.cuts.Load() == cuts {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last[a.Ino].mayHaveCutOff(a, cuts)
}

// kernelMayLag reports whether the kernel may have a smaller size than a.
func (s *resizeTracker) kernelMayLag(r *request, a *ops.Attr, cuts uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, found := s.last[a.Ino]
	isKnown := a.Size == 0 || a.Size == e.known
	if !found || isKnown || e.mayHaveCutOff(a, cuts) {
		return false
	}
	if r.thread == 0 || r.thread != e.thread { // 0 stands for all threads outside this pid namespace
		return true
	}
	e.known = a.Size // the thread that asks has returned from its call
	s.last[a.Ino] = e
	return false
}
