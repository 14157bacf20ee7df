package filedata

import (
	"cmp"
	"context"
	"slices"

	"lcfs/fs/internal/chunkio"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Lost holds bytes that programs wrote to a file and that the mount cannot commit. The receiver may
// write the bytes to another file with Data.Restore, and must release them with Data.DropLost.
type Lost struct {
	Ino   lcfs.Ino
	FID   lcfs.FID
	Mtime int64  // of the last write
	Parts []Part // ascending, disjoint, read-only
	Size  int64  // total bytes of the parts
	Full  bool   // lost for lack of space or quota
	// Over means that Parts is empty, although Size bytes were lost: all Lost values together may
	// hold only as much memory as dirty data may.
	Over      bool
	Inherited bool // an earlier process has lost the bytes, and its description of the file is gone
	Overtaken bool // another mount has changed the file's content while the bytes waited

	records []handover.Record // see inherit.go
}

// Part is a contiguous piece of a file.
type Part struct {
	Off   int64
	Bytes []byte
}

// Range returns the range of the file that the part covers.
func (p *Part) Range() lcfs.Range { return lcfs.Range{Off: p.Off, Len: int64(len(p.Bytes))} }

// SalvageUnmade passes the uncommitted bytes of files whose creation was lost to Config.Keep.
// Bytes written to these files later are not salvaged.
func (d *Data) SalvageUnmade(inos []lcfs.Ino) {
	for _, ino := range inos {
		if f := d.pinFile(ino, false); f != nil {
			f.mu.Lock()
			f.salvageUncommitted(nil)
			f.unmade = true
			f.mu.Unlock()
			d.unpin(f)
		}
	}
}

// CopyUncommitted returns a copy of the uncommitted bytes of all files, except those that
// Config.Keep or the sync log has got. The bytes stay pending, and the copies need no DropLost.
func (d *Data) CopyUncommitted() (copies []*Lost) {
	files := d.pinAll()
	defer unpinAll(files)
	for _, f := range files {
		f.mu.RLock()
		isElsewhere := f.unmade || f.isWhollyLogged()
		if l := f.listUncommitted(); len(l.Parts) > 0 && !isElsewhere {
			l.cloneBytes()
			copies = append(copies, l)
		}
		f.mu.RUnlock()
	}
	return copies
}

// listUncommitted returns the file's uncommitted bytes, in their buffers. It skips jobs that
// Config.Keep has got, because their bytes may be older than the dirty bytes passed with them. The
// caller holds mu.
func (f *file) listUncommitted() *Lost {
	l := &Lost{Ino: f.ino, FID: f.fid, Mtime: f.mtime}
	for _, it := range f.dirty.All() {
		l.Parts = append(l.Parts, Part{it.Off, bytesOf(it)})
		l.Size += it.Len
	}
	for j := range f.jobs {
		for i := 0; i < len(j.Runs) && !j.kept; i++ {
			r := rangeOf(&j.Runs[i])
			for _, it := range f.flushing.Touching(r) {
				for _, g := range f.dirty.Gaps(it.Intersect(r)) {
					l.Parts = append(l.Parts, Part{g.Off, bytesOf(it)[g.Off-it.Off:][:g.Len]})
					l.Size += g.Len
				}
			}
		}
	}
	slices.SortFunc(l.Parts, func(a, b Part) int { return cmp.Compare(a.Off, b.Off) })
	return l
}

func (l *Lost) cloneBytes() {
	for i, p := range l.Parts {
		l.Parts[i].Bytes = slices.Clone(p.Bytes)
	}
}

// salvageUncommitted passes a copy of the file's uncommitted bytes to Config.Keep. Call it before
// dropping bytes that cannot be committed; why is the reason. The caller holds mu.
func (f *file) salvageUncommitted(why error) {
	if f.d.cfg.Keep == nil || f.unmade {
		return
	}
	l := f.listUncommitted()
	for j := range f.jobs {
		j.kept = true
	}
	if len(l.Parts) == 0 {
		return
	}
	l.Full, l.Overtaken = LacksRoom(why), why == error(errOvertaken)
	if l.Over = f.d.kept.Add(l.Size) > f.d.mem.Limit(); l.Over {
		f.d.kept.Add(-l.Size)
		l.Parts = nil
	}
	l.cloneBytes()
	l.recordForHandover(f.d.cfg.Shared)
	f.d.cfg.Keep(l)
}

// LacksRoom reports whether err is about full disks or a quota.
func LacksRoom(err error) bool {
	return lcfs.KindOf(err) == lcfs.NoSpace || lcfs.KindOf(err) == lcfs.Quota
}

// DropLost releases the memory of l.
func (d *Data) DropLost(l *Lost) {
	if !l.Over {
		d.kept.Add(-l.Size)
	}
	for i := range l.records {
		l.records[i].Drop()
	}
	l.Parts, l.Size, l.records = nil, 0, nil
}

// Restore writes lost bytes to another file, which must not be in use, and waits until they are
// durable and committed. It takes no memory from the budget of dirty data, so other writes need not
// wait for it.
func (d *Data) Restore(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, l *Lost, mtime int64) error {
	var jobs []*job
	for _, p := range l.Parts {
		for off, b := p.Off, p.Bytes; len(b) > 0; {
			n := min(int64(len(b)), d.piece-off%d.piece)
			jobs = addToJobs(jobs, d.piece, off, b[:n:n])
			off, b = off+n, b[n:]
		}
	}
	done := make(chan error, len(jobs))
	for _, j := range jobs {
		d.writer.Write(&chunkio.Job{Ino: ino, FID: fid, Runs: j.Runs, Mtime: mtime, Own: l.Size >= ownChunk, Wait: true,
			Attend: true, Done: func(err error) { done <- err }})
	}
	d.writer.Attend()
	var failed error
	for range jobs {
		select {
		case err := <-done:
			failed = cmp.Or(failed, err)
		case <-ctx.Done():
			return lcfs.E("restore", lcfs.Interrupted, ctx.Err())
		}
	}
	return failed
}

// EndInChunk returns the length that a chunk needs in order to hold an extent.
func (d *Data) EndInChunk(e *meta.Extent) uint32 { return chunkio.EndInChunk(e, int(d.block)) }

// ReadOldExtent reads the bytes of an extent, even from a chunk that is about to be erased. fid
// identifies the file that has, or had, the extent.
func (d *Data) ReadOldExtent(ctx context.Context, fid lcfs.FID, e meta.Extent) ([]byte, error) {
	b := make([]byte, e.Len)
	return b, d.readExtents(ctx, 0, fid, []meta.Extent{e}, []lcfs.Range{e.Range()}, nil, e.Off, b)
}
