package filedata

import (
	"sync"
	"time"

	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

const (
	minBuffer    = 512       // bytes that even the smallest buffer counts for
	maxBuffer    = 1 << 20   // size limit of one buffer of dirty data
	streamBuffer = 128 << 10 // small sequential writes get buffers that grow up to this size
	// A file's first buffer also counts for the file, its job and its pinned metadata. They
	// outweigh the bytes of a small file.
	fileOverhead = 4 << 10
)

// file holds the uncommitted bytes of one file. It exists while it is pinned, dirty or being
// flushed.
type file struct {
	d    *Data
	ino  lcfs.Ino
	pins int // guarded by Data.mu

	mu       sync.RWMutex      // guards all below; Data.mu may be taken under it
	fid      lcfs.FID          //
	dirty    ranges.Map[piece] // bytes that no flush has taken
	flushing ranges.Map[piece] // bytes in jobs; they never change
	jobs     map[*job]struct{} // in flight; disjoint
	since    time.Time         // of the oldest dirty byte
	mtime    int64             // of the last write; 0: the file's time was set since
	told     int64             // the mtime that a program last saw
	// the latest sequential writes that stream has not flushed yet
	run   lcfs.Range
	large bool         // the file fills chunks of its own
	rules Rules        // as of the last write
	party shares.Party // of the last write
	// Data.writes after the last write
	lastWrite uint64
	reserved  reservation // see write_closed.go
	// the file's creation was lost, and Config.Keep already has its bytes
	unmade bool
	// see write_mapped.go
	mapped  bool      // the file has got pages from a mapping
	waiting int64     // the memory of the file, while it has bytes that have found no room
	failed  time.Time // when bytes last found no room
	whyWait error     // the error of a flush that leaves these bytes waiting
	// when the dirty bytes began to wait, in nanoseconds since 1970; 0: they have not waited
	waitsSince   int64
	history      contentHistory // while the file is mapped or guarded
	guards       int            // calls of GuardStores that have not ended
	guardedSince int64          // of the first of these calls

	// see write_synclog.go
	logged  logState
	flushes int // that callers wait for; the file gets no entry meanwhile

	record handover.Record // see inherit.go
}

// piece is the position of a range's bytes in a buffer. Each byte of a buffer belongs to one piece
// at most.
type piece struct {
	buf *buffer
	off int
}

// Slice returns the piece that begins off bytes later. ranges.Map calls it.
func (p piece) Slice(off, _ int64) piece { return piece{p.buf, p.off + int(off)} }

type buffer struct {
	b     []byte       // all bytes written so far, live or not
	size  int          // the length to which b may grow
	live  int64        // bytes that belong to pieces
	extra int64        // fileOverhead, or 0
	party shares.Party // whose share of the budget has the buffer

	record handover.Record // whose body b is; see inherit.go
	cuts   []handover.Record
}

func bytesOf(it ranges.Item[piece]) []byte {
	return it.Value.buf.b[it.Value.off : it.Value.off+int(it.Len)]
}

// isClean reports whether f can be forgotten. The caller holds the last pin, or mu.
func (f *file) isClean() bool {
	return f.dirty.Len() == 0 && len(f.jobs) == 0 && !f.isLogged()
}

// write copies p into dirty ranges and returns how much memory it allocated. The caller holds mu.
func (f *file) write(off int64, p []byte) (took int64) {
	r := lcfs.Range{Off: off, Len: int64(len(p))}
	f.noteUnlogged(r)
	if f.dirty.Len() == 0 {
		f.since = f.d.cfg.Now()
	}
	for _, it := range f.dirty.Touching(r) {
		c := it.Intersect(r)
		copy(bytesOf(it)[c.Off-it.Off:], p[c.Off-off:c.End()-off])
	}
	for _, g := range f.dirty.Gaps(r) {
		took += f.addDirty(g.Off, p[g.Off-off:g.End()-off])
	}
	_ = f.d.cfg.Fault.At("filedata.copied")
	return took
}

// addDirty stores p in a range that has no dirty bytes yet.
func (f *file) addDirty(off int64, p []byte) (took int64) {
	f.d.dirty.Add(int64(len(p)))
	for len(p) > 0 {
		want := min(len(p), maxBuffer)
		if before := f.dirty.Before(off); before != nil {
			b := before.Value.buf
			if n := min(b.size-len(b.b), len(p)); n > 0 && before.Value.off+int(before.Len) == len(b.b) &&
				f.isLatestBuffer(b, lcfs.Range{Off: off, Len: int64(n)}) {
				b.append(p[:n])
				before.Len += int64(n)
				off, p = off+int64(n), p[n:]
				continue
			}
			want = max(want, int(min(2*before.Len, streamBuffer)))
		}
		b := f.newBuffer(off, want)
		b.party = f.party
		n := min(want, len(p))
		if f.dirty.Len()+f.flushing.Len() == 0 {
			b.extra = fileOverhead
			f.d.overhead.Add(b.extra)
		}
		took += int64(cap(b.b)) + b.extra
		b.append(p[:n])
		f.dirty.Put(lcfs.Range{Off: off, Len: int64(n)}, piece{buf: b})
		off, p = off+int64(n), p[n:]
	}
	return took
}

// releaseBuffers frees the buffers that only the removed pieces still used. The caller holds mu.
func (f *file) releaseBuffers(gone []ranges.Item[piece]) {
	for _, it := range gone {
		b := it.Value.buf
		b.live -= it.Len
		if b.live == 0 {
			f.d.mem.add(b.party, -int64(cap(b.b))-b.extra)
			f.d.overhead.Add(-b.extra)
			f.d.freeBuffer(b)
		} else {
			b.recordDroppedRange(f.d.cfg.Shared, it.Range)
		}
	}
}

// dropDirty forgets dirty bytes. The caller holds mu.
func (f *file) dropDirty(r lcfs.Range) {
	gone := f.dirty.Cut(r)
	for _, it := range gone {
		f.d.dirty.Add(-it.Len)
	}
	f.releaseBuffers(gone)
	f.lowerWaitingBytes()
	if f.dirty.Len() == 0 {
		f.run, f.waitsSince = lcfs.Range{}, 0
	}
}

// copyUncommitted copies the uncommitted bytes into dst, which begins at file offset off. It
// returns the ranges that it did not fill, and the end of the file's last uncommitted byte.
func (f *file) copyUncommitted(off int64, dst []byte) (rest []lcfs.Range, end int64) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.fillFromMemory(off, dst), max(f.dirty.End(), f.flushing.End())
}

// fillFromMemory does the copying of copyUncommitted. The caller holds mu.
func (f *file) fillFromMemory(off int64, dst []byte) (rest []lcfs.Range) {
	fill := func(m *ranges.Map[piece], r lcfs.Range) []lcfs.Range {
		for _, it := range m.Touching(r) {
			c := it.Intersect(r)
			copy(dst[c.Off-off:c.End()-off], bytesOf(it)[c.Off-it.Off:])
		}
		return m.Gaps(r)
	}
	for _, g := range fill(&f.dirty, lcfs.Range{Off: off, Len: int64(len(dst))}) {
		rest = append(rest, fill(&f.flushing, g)...)
	}
	return rest
}
