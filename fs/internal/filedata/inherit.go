package filedata

import (
	"fmt"
	"slices"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// With Config.Shared, each buffer is the body of a record, so the next process finds the
// uncommitted bytes where Write has put them. A buffer holds one range of its file. Where buffers
// overlap, the later record has the newer bytes (isLatestBuffer).

// The words of a handover.File. Its body begins with the FID.
const (
	fileIno     = iota
	fileMtime   // file.mtime
	fileRequest // the request that is appending; 0: none
	fileEnd     // the end of the file before that request
	fileMapped  // 0: not file.mapped; otherwise 1, or when the bytes that still wait began to
	fileRules   // file.rules: the replicas, plus the bits below
)

const (
	compressBit    = 1 << 8
	noSnapshotsBit = 1 << 9
)

// The words of a handover.Buffer, and of a handover.Cut.
const (
	partOf  = iota // the order of the buffer's File, or of the cut's Buffer
	partOff        // in the file
	partLen
)

// The words of a handover.History.
const (
	historyOf = iota // the order of the File
	historyVersion
	historyMtime
	historyChanged
	historyCtime
	historyLayout
)

// recordHistory records file.history. The caller holds mu.
func (f *file) recordHistory() {
	h := &f.history
	h.record.Replace(f.d.cfg.Shared.Put(handover.History, nil, f.record.Order(), h.latest.V, uint64(h.latest.Mtime),
		uint64(h.changed), uint64(h.latest.Ctime), h.latest.Layout))
}

// inheritHistories gives the files their histories. files has them by the order of their records.
func (d *Data) inheritHistories(files map[uint64]*file) {
	for _, r := range d.cfg.Shared.Inherited(handover.History) { // oldest first
		f := files[r.Word(historyOf)]
		if f == nil {
			r.Drop()
			continue
		}
		f.history.record.Drop()
		f.history = contentHistory{Version{r.Word(historyVersion), int64(r.Word(historyMtime)),
			int64(r.Word(historyCtime)), r.Word(historyLayout)}, int64(r.Word(historyChanged)), r}
	}
}

// newBuffer returns an empty buffer for size bytes from offset off of the file on.
func (f *file) newBuffer(off int64, size int) *buffer {
	shared := f.d.cfg.Shared
	if shared == nil {
		return &buffer{b: f.d.pool.Get(size)[:0], size: size}
	}
	r := shared.Alloc(max(size, minBuffer))
	r.Init(partOf, f.record.Order())
	r.Init(partOff, uint64(off))
	r.Show(handover.Buffer)
	return &buffer{b: r.Body()[:0:min(cap(r.Body()), maxBuffer)], size: size, record: r}
}

// append adds bytes to the end of a buffer that has room for them.
func (b *buffer) append(p []byte) {
	b.b = append(b.b, p...)
	b.live += int64(len(p))
	b.record.Set(partLen, uint64(len(b.b)))
}

// isLatestBuffer reports whether no buffer in flight is later than b and has bytes of r.
func (f *file) isLatestBuffer(b *buffer, r lcfs.Range) bool {
	return !slices.ContainsFunc(f.flushing.Touching(r), func(it ranges.Item[piece]) bool {
		return it.Value.buf.record.Order() > b.record.Order()
	})
}

// recordDroppedRange records that a range of a buffer no longer counts, while other ranges still
// do.
func (b *buffer) recordDroppedRange(shared *handover.Memory, r lcfs.Range) {
	if order := b.record.Order(); order != 0 {
		b.cuts = append(b.cuts, shared.Put(handover.Cut, nil, order, uint64(r.Off), uint64(r.Len)))
	}
}

// freeBuffer gives the memory of a buffer back.
func (d *Data) freeBuffer(b *buffer) {
	if !b.record.Exists() {
		d.pool.Put(b.b)
	}
	b.record.Drop()
	for i := range b.cuts {
		b.cuts[i].Drop()
	}
	b.b, b.cuts = nil, nil
}

// recordWriteForTakeover records the time of a write and its rules before its bytes.
// The caller holds mu.
func (f *file) recordWriteForTakeover(fid lcfs.FID, mtime int64, rules Rules) {
	f.fid = fid
	if !f.record.Exists() {
		f.record = f.d.cfg.Shared.Put(handover.File, fid[:], uint64(f.ino))
	}
	f.setMtime(max(f.mtime, mtime))
	word := uint64(rules.Class.Replicas)
	f.rules = rules
	if rules.Compress {
		word |= compressBit
	}
	if rules.Class.NoSnapshots {
		word |= noSnapshotsBit
	}
	f.record.Set(fileRules, word)
}

// setMtime sets file.mtime. The caller holds mu.
func (f *file) setMtime(mtime int64) {
	f.mtime = mtime
	f.record.Set(fileMtime, uint64(mtime))
}

// writeOnce is like write, but with a note the request must not run twice, and off is the end of
// the file. The next process either finds the note, or drops the bytes.
func (f *file) writeOnce(note *handover.Note, off int64, p []byte) (took int64) {
	if note == nil {
		return f.write(off, p)
	}
	f.record.Set(fileEnd, uint64(off))
	f.record.Set(fileRequest, note.Request())
	took = f.write(off, p)
	note.Made(f.ino)
	f.record.Set(fileRequest, 0)
	return took
}

// Inherit makes the uncommitted bytes of the previous process dirty. Call it before any other use
// of d. Bytes that were committed just before that process ended are committed once more.
func (d *Data) Inherit() error {
	shared := d.cfg.Shared
	files := map[uint64]*file{}
	for _, r := range shared.Inherited(handover.File) {
		f := d.pinFile(lcfs.Ino(r.Word(fileIno)), true)
		defer d.unpin(f)
		f.record, f.mtime = r, int64(r.Word(fileMtime)) // since stays zero, so Run flushes soon
		f.mapped = r.Word(fileMapped) != 0
		rules := r.Word(fileRules)
		f.rules = Rules{Class: lcfs.StorageClass{Replicas: uint8(rules), NoSnapshots: rules&noSnapshotsBit != 0},
			Compress: rules&compressBit != 0}
		copy(f.fid[:], r.Body())
		files[r.Order()] = f
	}
	d.inheritHistories(files)
	cuts := map[uint64][]handover.Record{}
	for _, r := range shared.Inherited(handover.Cut) {
		cuts[r.Word(partOf)] = append(cuts[r.Word(partOf)], r)
	}
	for _, r := range shared.Inherited(handover.Buffer) {
		f, n := files[r.Word(partOf)], r.Word(partLen)
		if f == nil || n > uint64(min(len(r.Body()), maxBuffer)) {
			return fmt.Errorf("a buffer of %d bytes fits no file", n)
		}
		b := &buffer{b: r.Body()[:n:min(cap(r.Body()), maxBuffer)], size: int(n), record: r, cuts: cuts[r.Order()]}
		delete(cuts, r.Order())
		f.inheritBuffer(b)
	}
	for _, list := range cuts { // of buffers that were being freed
		for _, r := range list {
			r.Drop()
		}
	}
	for _, f := range files {
		if request := f.record.Word(fileRequest); request != 0 {
			if _, made := shared.Note(request).Change(); !made {
				end := int64(f.record.Word(fileEnd))
				f.dropDirty(lcfs.Range{Off: end, Len: lcfs.MaxFileSize - end})
			}
			f.record.Set(fileRequest, 0)
		}
		if since := f.record.Word(fileMapped); since > 1 {
			f.waitsSince = int64(since)
		}
		d.NoteClose(f.ino) // no record says whether the file was closed
	}
	d.inheritLost()
	return d.inheritSyncLog()
}

func partRange(r handover.Record) lcfs.Range {
	return lcfs.Range{Off: int64(r.Word(partOff)), Len: int64(r.Word(partLen))}
}

// inheritBuffer makes the bytes of a buffer dirty, in place of those of earlier buffers.
func (f *file) inheritBuffer(b *buffer) {
	var left ranges.Map[piece]
	left.Put(partRange(b.record), piece{buf: b})
	for _, c := range b.cuts {
		left.Cut(partRange(c))
	}
	for _, it := range left.All() {
		f.dropDirty(it.Range)
		f.dirty.Put(it.Range, it.Value)
		b.live += it.Len
	}
	if b.live == 0 {
		f.d.freeBuffer(b)
		return
	}
	f.d.dirty.Add(b.live)
	f.d.mem.add(b.party, int64(cap(b.b)))
}

// The words of a handover.Lost. Its body is the FID. A handover.LostPart has the words of a Buffer,
// and its bytes as the body.
const (
	lostIno = iota
	lostMtime
	lostSize
	lostFull
	lostOver
)

// recordForHandover records l until Data.DropLost. If the process ends before all parts have their
// records, the next one still finds these bytes in their buffers.
func (l *Lost) recordForHandover(shared *handover.Memory) {
	if shared == nil {
		return
	}
	head := shared.Put(handover.Lost, l.FID[:], uint64(l.Ino), uint64(l.Mtime), uint64(l.Size), handover.Flag(l.Full),
		handover.Flag(l.Over))
	l.records = append(l.records, head)
	for _, p := range l.Parts {
		l.records = append(l.records, shared.Put(handover.LostPart, p.Bytes, head.Order(), uint64(p.Off)))
	}
}

// inheritLost passes the lost bytes that the previous process has not saved to Config.Keep.
func (d *Data) inheritLost() {
	parts := map[uint64][]handover.Record{}
	for _, r := range d.cfg.Shared.Inherited(handover.LostPart) {
		parts[r.Word(partOf)] = append(parts[r.Word(partOf)], r)
	}
	for _, head := range d.cfg.Shared.Inherited(handover.Lost) {
		l := &Lost{Ino: lcfs.Ino(head.Word(lostIno)), Mtime: int64(head.Word(lostMtime)),
			Full: head.Word(lostFull) != 0, Over: head.Word(lostOver) != 0, Inherited: true,
			records: append([]handover.Record{head}, parts[head.Order()]...)}
		copy(l.FID[:], head.Body())
		delete(parts, head.Order())
		for _, r := range l.records[1:] {
			l.Parts = append(l.Parts, Part{int64(r.Word(partOff)), slices.Clone(r.Body())})
			l.Size += int64(len(r.Body()))
		}
		if d.kept.Add(l.Size); l.Over {
			l.Size = int64(head.Word(lostSize))
		}
		d.cfg.Keep(l)
	}
	for _, list := range parts { // of a Lost that was being dropped
		for _, r := range list {
			r.Drop()
		}
	}
}
