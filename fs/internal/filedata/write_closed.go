package filedata

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// See "Closed files" in the package comment.

// closedFiles holds the files whose bytes the next changes must not overtake. Guarded by Data.mu.
type closedFiles struct {
	waiting map[lcfs.Ino]uint64 // no batch carries these files; the value numbers the last close
	closes  uint64
	carried []*file // pinned
	// carried[streamed:] have come since the last jobs began, and had this many bytes then
	streamed int
	bytes    int64
}

// reservation is the room that a batch of the journal keeps for the extents of a carried file.
type reservation struct {
	span       lcfs.Range
	extents    int // 0: no batch carries the file
	awaitBatch func(context.Context) error
}

// NoteClose records that a writer has closed a file, and has Run flush the file's bytes within half
// a second. It never blocks.
func (d *Data) NoteClose(ino lcfs.Ino) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[ino] != nil {
		d.closed.closes++
		d.closed.waiting[ino] = d.closed.closes
		d.afterClose.add(ino)
	}
}

// HasPendingBytes reports whether any file has bytes that are dirty or in flight.
func (d *Data) HasPendingBytes() bool { return d.mem.Used() > 0 }

// ListClosed returns the closed files that have uncommitted bytes, and that no batch carries.
func (d *Data) ListClosed() []lcfs.Ino {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.closed.waiting) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(d.closed.waiting))
}

// ForgetClose removes a file from ListClosed.
func (d *Data) ForgetClose(ino lcfs.Ino) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.closed.waiting, ino)
}

// CommitClosed is WriteOut for files of ListClosed, and removes them from that list. Only the end
// of ctx is an error: programs learn of a loss from their own calls.
func (d *Data) CommitClosed(ctx context.Context, inos []lcfs.Ino) error {
	d.mu.Lock()
	last := d.closed.closes
	d.mu.Unlock()
	if err := d.WriteOut(ctx, inos...); lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, ino := range inos {
		if d.closed.waiting[ino] <= last {
			delete(d.closed.waiting, ino)
		}
	}
	return nil
}

// BeginCarry removes a file from ListClosed, and reserves room for it in a batch if it needs some.
// reserve gets a range that has all pending bytes, and how many extents they need at most. If it
// returns false, or if the bytes need more than one commit, BeginCarry changes nothing and fails.
//
// Until EndCarry, a write that would need further room first calls awaitBatch.
func (d *Data) BeginCarry(ino lcfs.Ino, reserve func(span lcfs.Range, extents int) bool,
	awaitBatch func(context.Context) error) (ok bool) {
	d.streamCarried()
	ok = true
	withLockedFile(d, ino, func(f *file) {
		if !f.needsCarrying() {
			d.ForgetClose(ino)
			return
		}
		room := reservation{f.findPendingBlocks(), f.countExtents(lcfs.Range{}), awaitBatch}
		if ok = f.fitsOneCommit() && reserve(room.span, room.extents); !ok {
			return
		}
		f.reserved = room
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.closed.waiting, ino)
		f.pins++
		d.closed.carried = append(d.closed.carried, f)
		d.closed.bytes += f.sumPendingBytes()
	})
	return ok
}

// EndCarry ends all reservations of BeginCarry. If the batch has left without the bytes, their
// files return to ListClosed.
func (d *Data) EndCarry(hasLeftBytes bool) {
	d.mu.Lock()
	files := d.closed.carried
	d.closed.carried, d.closed.streamed, d.closed.bytes = nil, 0, 0
	d.mu.Unlock()
	for _, f := range files {
		f.mu.Lock()
		f.reserved = reservation{}
		f.mu.Unlock()
		if hasLeftBytes {
			d.NoteClose(f.ino)
		}
		d.unpin(f)
	}
}

// needsCarrying reports whether the file has closed bytes that a crash would lose, that do not wait
// for room, and that no batch carries. The caller holds mu.
func (f *file) needsCarrying() bool {
	f.d.mu.Lock()
	_, isClosed := f.d.closed.waiting[f.ino]
	f.d.mu.Unlock()
	isPending := f.dirty.Len() > 0 || f.flushing.Len() > 0
	isExempt := f.waiting > 0 || f.isWhollyLogged()
	isCovered := isExempt || f.reserved.extents > 0
	return isClosed && isPending && !isCovered
}

// fitsOneCommit reports whether all pending bytes can be in flight at once, and whether their
// commit alone makes them safe. The caller holds mu.
func (f *file) fitsOneCommit() bool {
	for _, it := range f.flushing.All() {
		if len(f.dirty.Touching(it.Range)) > 0 {
			return false
		}
	}
	return !f.isLogged() // a replay could bring older bytes back
}

// findPendingBlocks returns the whole blocks from the first pending byte to the last one. The
// caller holds mu.
func (f *file) findPendingBlocks() lcfs.Range {
	end := max(f.dirty.End(), f.flushing.End())
	first := end
	for _, items := range [...][]ranges.Item[piece]{f.dirty.All(), f.flushing.All()} {
		if len(items) > 0 {
			first = min(first, items[0].Off)
		}
	}
	first, end = first-first%f.d.block, (end+f.d.block-1)/f.d.block*f.d.block
	return lcfs.Range{Off: first, Len: end - first}
}

// countExtents returns how many extents the pending bytes and a further write need at most.
// Compression may turn each block into an extent. The caller holds mu.
func (f *file) countExtents(write lcfs.Range) (extents int) {
	countBlocks := func(r lcfs.Range) int { return int((r.End()-1)/f.d.block - r.Off/f.d.block + 1) }
	for j := range f.jobs {
		for i := range j.Runs {
			extents += countBlocks(rangeOf(&j.Runs[i]))
		}
	}
	var runs []lcfs.Range
	for _, it := range f.dirty.All() {
		runs = append(runs, it.Range)
	}
	if write.Len > 0 {
		runs = append(runs, f.dirty.Gaps(write)...)
		slices.SortFunc(runs, func(a, b lcfs.Range) int { return cmp.Compare(a.Off, b.Off) })
	}
	for i, r := range runs {
		extents += countBlocks(r)
		continuesBlock := i > 0 && runs[i-1].End() == r.Off && r.Off%f.d.block != 0
		if continuesBlock {
			extents--
		}
	}
	return extents
}

// findBatchToAwait returns the function that waits for the batch which carries the file, if that
// batch has no room for a write to r. Otherwise it returns nil. The caller holds mu.
func (f *file) findBatchToAwait(r lcfs.Range) func(context.Context) error {
	room := f.reserved
	if room.extents == 0 {
		return nil
	}
	isInSpan := room.span.Off <= r.Off && r.End() <= room.span.End()
	if isInSpan && len(f.jobs) == 0 && f.countExtents(r) <= room.extents {
		return nil
	}
	return room.awaitBatch
}

// streamCarried sends the bytes of carried files to the chunkservers once enough have gathered, so
// that their batch waits only for the last ones.
func (d *Data) streamCarried() {
	var files []*file
	d.mu.Lock()
	if c := &d.closed; c.bytes >= earlyBytes {
		files, c.streamed, c.bytes = c.carried[c.streamed:], len(c.carried), 0
	}
	d.mu.Unlock()
	startCarriedJobs(files, chunkio.Job{Later: true})
}

// FlushCarried begins to commit all jobs, and the dirty bytes of all carried files. It never
// blocks.
func (d *Data) FlushCarried() {
	d.addCarriedToCommit()
	d.writer.CommitSoon()
}

// addCarriedToCommit gives the dirty bytes of all carried files to the next commit. Any commit of
// bytes follows the batch that carries these files, so they save a round if they share it.
func (d *Data) addCarriedToCommit() {
	d.mu.Lock()
	files := d.closed.carried
	d.mu.Unlock()
	startCarriedJobs(files, chunkio.Job{Later: true, Wait: true})
}

func startCarriedJobs(files []*file, proto chunkio.Job) {
	for _, f := range files {
		f.mu.Lock()
		isStillCarried := f.reserved.extents > 0 // and so still pinned
		if isStillCarried && f.dirty.Len() > 0 && !f.isBackingOff() {
			f.startJobs(everything, proto)
		}
		f.mu.Unlock()
	}
}

// LacksRoom reports whether the cluster has just had no room for written bytes.
func (d *Data) LacksRoom() bool { return d.writer.LacksRoom() }
