package filedata

import (
	"sync"

	"lcfs/pkg/lcfs"
)

const (
	readers  = 32 // readers whose progress is tracked
	maxLook  = 16 << 20
	maxSteps = 16
	unit     = 1 << 20   // a sequential prefetch ends at a multiple of unit
	gap      = 128 << 10 // fetching this many unwanted bytes is faster than one more request
	page     = 4096      // programs read from any offset, but the kernel reads whole pages

	// A sequential prefetch ends within growth times the bytes of the earlier reads, or within gap.
	// The latest read does not count, as it is the kernel's own read-ahead.
	growth = 4

	lookWindows     = 16   // a far reader queues this many windows of the line
	maxLookSegments = 1024 // that one read prefetches
)

// readAhead detects sequential reads, and strided reads forwards or backwards, and chooses the
// ranges to prefetch.
type readAhead struct {
	mu      sync.Mutex
	readers [readers]reader // guarded by mu
	units   [64]unitReads   // guarded by mu
	clock   uint64          // guarded by mu
}

// reader tracks one sequence of reads in a file. look and asked count bytes for a sequential
// reader, and steps for a strided reader.
type reader struct {
	ino   lcfs.Ino
	last  lcfs.Range // the last read; the next may begin at its end, or one step further
	first int64      // offset of the first read of the stride
	start int64      // offset of the first sequential read
	steps int64      // steps from first to last; 0: the reader is sequential
	look  int64      // how far ahead to fetch; 0: no second read has confirmed the pattern
	asked int64      // how far beyond last the prefetch has been started
	used  uint64
}

// noteRead records a read and returns the ranges to prefetch, usually none. cache is the size of
// the cache, in bytes.
func (a *readAhead) noteRead(ino lcfs.Ino, r lcfs.Range, size, cache int64, l line) []lcfs.Range {
	if r.Off == 0 && r.Len == size {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock++
	s, known := a.findOrAddReader(ino, r)
	s.used = a.clock
	header := size > unit && r.Len < gap // the program may want no more than that
	if !known && (r.Off > 0 || header) {
		return a.noteScatteredRead(ino, r, size, l)
	}
	active := int64(1)
	for i := range a.readers {
		if o := &a.readers[i]; o != s && o.look > 0 && a.clock-o.used < readers {
			active++
		}
	}
	limit := min(cache/4/active, maxLook)
	if skipped := r.Off - s.last.End(); s.steps > 0 && (skipped < 0 || skipped > gap) {
		return s.noteStridedRead(r, size, limit)
	}
	if l.isFar() { // the queue must last while one request waits for a lost packet
		limit = min(l.plainBytes(max(lookWindows*l.window(), int64(2+2*l.MoreReads)*unit)), cache/2) / active
	}
	return s.noteSequentialRead(r, size, limit)
}

// isSequential reports whether noteRead has taken r for a part of a sequential read.
func (a *readAhead) isSequential(ino lcfs.Ino, r lcfs.Range) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sequentialReaderOf(ino, r) != nil
}

// undoPrefetch records that nothing was prefetched for the read r from offset from on. A later read
// then gets that range again. undoPrefetch returns false if r is no sequential read.
func (a *readAhead) undoPrefetch(ino lcfs.Ino, r lcfs.Range, from int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.sequentialReaderOf(ino, r)
	if s != nil {
		s.asked = min(s.asked, max(from-s.last.End(), 0))
	}
	return s != nil
}

// sequentialReaderOf returns the sequential reader that has just read r, or nil. mu is held.
func (a *readAhead) sequentialReaderOf(ino lcfs.Ino, r lcfs.Range) *reader {
	for i := range a.readers {
		s := &a.readers[i]
		behind := s.last.End() - r.End()
		if s.ino == ino && s.steps == 0 && s.look > 0 && 0 <= behind && behind <= 2*unit {
			return s
		}
	}
	return nil
}

// unitReads counts the reads without a pattern in one unit of a file.
type unitReads struct {
	ino          lcfs.Ino
	index, reads int64
}

// noteScatteredRead records a read without a pattern. It returns the whole unit, once the single
// reads there have taken longer than the unit would. In a file much larger than the cache, other
// units reset the count before that.
func (a *readAhead) noteScatteredRead(ino lcfs.Ino, r lcfs.Range, size int64, l line) []lcfs.Range {
	if l.local || r.Len >= gap {
		return nil
	}
	index := r.Off / unit
	u := &a.units[(uint64(ino)*23+uint64(index))%uint64(len(a.units))]
	if u.ino != ino || u.index != index {
		*u = unitReads{ino: ino, index: index}
	}
	if u.reads++; u.reads != max(unit/l.requestBytes()+2, 3) {
		return nil
	}
	return []lcfs.Range{{Off: index * unit, Len: min(unit, size-index*unit)}}
}

// findOrAddReader returns the reader that r continues. If there is none, a new reader replaces the
// least recently used one.
func (a *readAhead) findOrAddReader(ino lcfs.Ino, r lcfs.Range) (s *reader, known bool) {
	oldest, before := &a.readers[0], &reader{last: r}
	for i := range a.readers {
		s := &a.readers[i]
		if s.ino == ino && s.mayReadNext(r) {
			return s, true
		}
		if s.ino == ino && s.used > before.used {
			before = s
		}
		if s.used < oldest.used {
			oldest = s
		}
	}
	first := before.last.Off
	*oldest = reader{ino: ino, last: r, first: first, start: r.Off}
	if r.Off > 0 && r.Off != first {
		oldest.steps = 1
	}
	return oldest, false
}

// mayReadNext reports whether r may be the next read of s.
func (s *reader) mayReadNext(r lcfs.Range) bool {
	early := r.Off - s.last.End()
	if early == 0 {
		return true
	}
	if s.steps > 0 {
		off := r.Off - s.offsetAfter(1)
		return -page <= off && off <= page
	}
	// during a sequential read, the kernel's requests may arrive out of order
	return s.look > 0 && -2*unit <= early && early <= max(2*r.Len, gap)
}

// offsetAfter returns the offset that s will read a number of steps after its last read.
func (s *reader) offsetAfter(steps int64) int64 {
	return s.last.Off + steps*(s.last.Off-s.first)/s.steps
}

// noteSequentialRead records the sequential read r and returns the range to prefetch.
func (s *reader) noteSequentialRead(r lcfs.Range, size, limit int64) []lcfs.Range {
	if s.steps > 0 {
		s.steps, s.look, s.asked, s.start = 0, 0, 0, s.last.Off
	}
	if further := r.End() - s.last.End(); further > 0 {
		s.last, s.asked = r, max(s.asked-further, 0)
	}
	end := s.last.End()
	from := end + s.asked
	earned := s.start + max(growth*(s.last.Off-s.start), gap)
	if s.asked > max(min(s.look, earned-end)/2, 0) || from >= size {
		return nil
	}
	s.look = min(max(2*s.look, unit/2), limit)
	if earned > end+unit {
		earned = earned / unit * unit
	}
	to := min((end+s.look)/unit*unit+unit, earned, size)
	if to <= from {
		return nil
	}
	s.asked = to - end
	return []lcfs.Range{{Off: from, Len: to - from}}
}

// noteStridedRead records the strided read r and returns the ranges to prefetch.
func (s *reader) noteStridedRead(r lcfs.Range, size, limit int64) (out []lcfs.Range) {
	s.last, s.steps, s.asked = r, s.steps+1, max(s.asked-1, 0)
	if s.asked > s.look/2 {
		return nil
	}
	s.look = min(max(2*s.look, 2), maxSteps)
	for ; s.asked < s.look; s.asked++ {
		at := s.offsetAfter(s.asked + 1)
		if at < 0 || at >= size || max(at-r.Off, r.Off-at) > limit {
			break
		}
		if n := len(out); n > 0 && at+r.Len == out[n-1].Off { // backwards without a gap
			out[n-1].Off, out[n-1].Len = at, out[n-1].Len+r.Len
			continue
		}
		out = append(out, lcfs.Range{Off: at, Len: min(r.Len, size-at)})
	}
	return out
}
