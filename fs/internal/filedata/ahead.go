package filedata

import (
	"sync"

	"lcfs/pkg/lcfs"
)

const (
	readers  = 32 // whose progress is remembered
	maxLook  = 16 << 20
	maxSteps = 16
	unit     = 1 << 20   // what comes one after the other is fetched up to a multiple of it
	gap      = 128 << 10 // so much that nobody wants takes less time than one more request
	page     = 4096      // programs read from any byte on, the kernel whole pages
)

// ahead finds who reads one after the other, or in equal steps forwards or backwards, and what to
// fetch before it is asked for.
type readAhead struct {
	mu      sync.Mutex
	readers [readers]reader // guarded by mu
	clock   uint64          // guarded by mu
}

// reader is somebody who reads a file. look and asked are bytes, or steps.
type reader struct {
	ino   lcfs.Ino
	last  lcfs.Range // of its reads; the next may begin at its end
	first int64      // or a step further: it came from here to last
	steps int64      // in so many; 0: it reads one after the other
	look  int64      // how far ahead to fetch; 0: it has not gone on from where it was
	asked int64      // how far beyond last everything has been asked for
	used  uint64
}

// next notes a read and returns what to fetch beyond it, nothing most of the time. limit bounds how
// far ahead that is, for all readers together.
func (a *readAhead) next(ino lcfs.Ino, r lcfs.Range, size, limit int64) []lcfs.Range {
	if r.Off == 0 && r.Len == size {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock++
	s, known := a.reader(ino, r)
	s.used = a.clock
	if !known && r.Off > 0 {
		return nil
	}
	active := int64(1)
	for i := range a.readers {
		if o := &a.readers[i]; o != s && o.look > 0 && a.clock-o.used < readers {
			active++
		}
	}
	limit = min(limit/active, maxLook)
	if skipped := r.Off - s.last.End(); s.steps > 0 && (skipped < 0 || skipped > gap) {
		return s.stride(r, size, limit)
	}
	return s.goOn(r, size, limit)
}

// reader returns the one who reads r. One that is not known takes the place of whoever read last
// the longest ago.
func (a *readAhead) reader(ino lcfs.Ino, r lcfs.Range) (s *reader, known bool) {
	oldest, before := &a.readers[0], &reader{last: r}
	for i := range a.readers {
		s := &a.readers[i]
		if s.ino == ino && s.awaits(r) {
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
	*oldest = reader{ino: ino, last: r, first: first}
	if r.Off > 0 && r.Off != first {
		oldest.steps = 1
	}
	return oldest, false
}

// awaits reports whether r may be the next read of s.
func (s *reader) awaits(r lcfs.Range) bool {
	early := r.Off - s.last.End()
	if early == 0 {
		return true
	}
	if s.steps > 0 {
		off := r.Off - s.after(1)
		return -page <= off && off <= page
	}
	// once a reader goes on, the kernel's requests for it may come in another order
	return s.look > 0 && -2*unit <= early && early <= max(2*r.Len, gap)
}

// after is where s will be some steps after its last read.
func (s *reader) after(steps int64) int64 {
	return s.last.Off + steps*(s.last.Off-s.first)/s.steps
}

// goOn notes that s reads r, one after the other, and returns what to fetch for it.
func (s *reader) goOn(r lcfs.Range, size, limit int64) []lcfs.Range {
	if s.steps > 0 {
		s.steps, s.look, s.asked = 0, 0, 0
	}
	if further := r.End() - s.last.End(); further > 0 {
		s.last, s.asked = r, max(s.asked-further, 0)
	}
	end := s.last.End()
	from := end + s.asked
	if s.asked > s.look/2 || from >= size {
		return nil
	}
	s.look = min(max(2*s.look, unit/2), limit)
	s.asked = min((end+s.look)/unit*unit+unit, size) - end
	return []lcfs.Range{{Off: from, Len: end + s.asked - from}}
}

// stride is goOn for one that reads in steps.
func (s *reader) stride(r lcfs.Range, size, limit int64) (out []lcfs.Range) {
	s.last, s.steps, s.asked = r, s.steps+1, max(s.asked-1, 0)
	if s.asked > s.look/2 {
		return nil
	}
	s.look = min(max(2*s.look, 2), maxSteps)
	for ; s.asked < s.look; s.asked++ {
		at := s.after(s.asked + 1)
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
