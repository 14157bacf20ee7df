package filedata

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/waits"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

var everything = lcfs.Range{Len: lcfs.MaxFileSize}

// Flush calls WriteOut, then fails if one of the files has a loss, new or old, that was not
// reported yet. The kind gives the reason: NoSpace, Quota or Fenced. Flush does not mark the loss
// as reported, so programs still get the error.
func (d *Data) Flush(ctx context.Context, inos ...lcfs.Ino) error {
	if len(inos) == 0 {
		files := d.pinAll()
		defer unpinAll(files)
		for _, f := range files {
			inos = append(inos, f.ino)
		}
	}
	if err := d.WriteOut(ctx, inos...); err != nil {
		return err
	}
	for _, ino := range inos {
		if err := d.cfg.Losses.UnreportedLoss(ino); err != nil {
			return err
		}
	}
	return nil
}

// WriteOut waits until all earlier writes to these files are durable and committed. Without inos,
// it covers all files. If a write cannot be committed, WriteOut drops it and all other dirty data
// of its file, and records the loss in Config.Losses. No data is lost if ctx ends first (Kind
// Interrupted), or if bytes wait in memory for room (Kind NoSpace; see WriteMapped).
func (d *Data) WriteOut(ctx context.Context, inos ...lcfs.Ino) error {
	if len(inos) == 0 {
		return d.WriteOutIf(ctx, func(lcfs.Ino) bool { return true })
	}
	var files []*file
	for _, ino := range inos {
		if f := d.pinFile(ino, false); f != nil {
			files = append(files, f)
		}
	}
	defer unpinAll(files)
	return d.flushFiles(ctx, files, everything)
}

// Fsync is WriteOut for a program's fsync of one file.
func (d *Data) Fsync(ctx context.Context, ino lcfs.Ino) error {
	f := d.pinFile(ino, false)
	if f == nil {
		return nil
	}
	defer d.unpin(f)
	return d.flushFilesAs(ctx, []*file{f}, everything, chunkio.Job{Wait: true, Attend: true, Synced: true})
}

// WriteOutIf is like WriteOut, for the files for which the function which returns true.
func (d *Data) WriteOutIf(ctx context.Context, which func(lcfs.Ino) bool) error {
	all := d.pinAll()
	defer unpinAll(all)
	files := make([]*file, 0, len(all))
	for _, f := range all {
		if which(f.ino) {
			files = append(files, f)
		}
	}
	return d.flushFiles(ctx, files, everything)
}

// CountWrites returns the number of writes so far.
func (d *Data) CountWrites() uint64 { return d.writes.Load() }

// ListWrittenAfter returns the files with uncommitted bytes that were written after CountWrites had
// returned count. For 0, it also returns the files of the previous process.
func (d *Data) ListWrittenAfter(count uint64) (inos []lcfs.Ino) {
	if count != 0 && count == d.CountWrites() {
		return nil
	}
	all := d.pinAll()
	defer unpinAll(all)
	for _, f := range selectFiles(all, func(f *file) bool { return count == 0 || f.lastWrite > count }) {
		inos = append(inos, f.ino)
	}
	return inos
}

// LoseDirty drops all dirty data that is neither in flight, nor under GuardStores, nor of a logged
// file. Call it when the session has ended; err says why.
func (d *Data) LoseDirty(err error) {
	d.writer.RetireChunks()
	files := d.pinAll()
	defer unpinAll(files)
	for _, f := range files {
		f.mu.Lock()
		switch {
		case f.isGuarded():
			f.guardPendingBytes()
		case f.isLogged():
		case f.dirty.Len() > 0 || f.flushing.Len() > 0:
			f.dropAsLost(err)
			for _, it := range f.flushing.All() { // the next process must not commit them in a later session
				it.Value.buf.record.Hide()
			}
		}
		f.mu.Unlock()
	}
}

// Progress returns a number that grows while the servers take written data.
func (d *Data) Progress() uint64 { return d.writer.Progress() }

// CloseChunks closes the open chunks after their last jobs. Later jobs go into new chunks.
func (d *Data) CloseChunks() { d.writer.CloseChunks() }

func unpinAll(files []*file) {
	for _, f := range files {
		f.d.unpin(f)
	}
}

// flushFiles waits until the bytes that are in flight now, or dirty in range r of these files, are
// committed, are lost, or wait for room.
func (d *Data) flushFiles(ctx context.Context, files []*file, r lcfs.Range) error {
	return d.flushFilesAs(ctx, files, r, chunkio.Job{Wait: true, Attend: true})
}

// flushFilesAs is flushFiles with jobs that are modelled on proto.
func (d *Data) flushFilesAs(ctx context.Context, files []*file, r lcfs.Range, proto chunkio.Job) error {
	resume, err := d.endRecords(ctx, files)
	defer resume()
	return cmp.Or(d.commitFiles(ctx, files, r, proto), err)
}

// commitFiles is flushFilesAs without the sync log.
func (d *Data) commitFiles(ctx context.Context, files []*file, r lcfs.Range, proto chunkio.Job) (waiting error) {
	if len(files) > 0 && r.Len > 0 {
		d.addCarriedToCommit()
	}
	// The first round skips bytes whose older version is still in flight. The second round takes
	// them.
	for left, round := true, 0; left && round < 2; round++ {
		left, waiting = false, nil
		var wait []*job
		for _, f := range files {
			f.mu.Lock()
			if f.isBackingOff() {
				waiting = f.whyWait
			} else if r.Len > 0 {
				left = f.startJobs(r, proto) || left
			}
			wait = f.appendJobsInFlight(wait, 0)
			f.mu.Unlock()
		}
		if err := d.awaitJobs(ctx, wait); err != nil {
			return err
		}
		if i := slices.IndexFunc(wait, (*job).isWaitingForRoom); i >= 0 {
			waiting = wait[i].whyWait
		}
		if slices.ContainsFunc(wait, func(j *job) bool { return j.outlives }) {
			time.Sleep(sessionPause)
			left, round = true, -1 // these bytes are dirty again
		}
	}
	return waiting
}

// appendJobsInFlight appends the jobs in flight that reach beyond offset from. The caller holds mu.
func (f *file) appendJobsInFlight(jobs []*job, from int64) []*job {
	for j := range f.jobs {
		if rangeOf(&j.Runs[len(j.Runs)-1]).End() > from {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

func (d *Data) awaitJobs(ctx context.Context, jobs []*job) error {
	if len(jobs) > 0 {
		ctx.Done() // tells package fusefs that this request blocks, as Attend may
		d.writer.Attend()
	}
	d.hurryJobs(jobs)
	for _, j := range jobs {
		if err := awaitUpload(ctx, "flush", j.done); err != nil {
			return err
		}
	}
	return nil
}

// hurryJobs keeps the commits of jobs from waiting for further jobs.
func (d *Data) hurryJobs(jobs []*job) {
	if slices.ContainsFunc(jobs, func(j *job) bool { return j.Later }) {
		d.writer.CommitSoon()
	}
}

// PendingAttrs returns the effect of uncommitted data on a file's attributes: its minimum size, and
// the time of the last write (0 if the record has a newer time). dirty is false if the file has no
// such data. Call Pending before reading the committed record, because a commit may happen in
// between.
func (d *Data) PendingAttrs(ino lcfs.Ino) (size, mtime int64, dirty bool) {
	f := d.pinFile(ino, false)
	if f == nil {
		return 0, 0, false
	}
	defer d.unpin(f)
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.dirty.Len() == 0 && f.flushing.Len() == 0 {
		return 0, 0, false
	}
	return max(f.dirty.End(), f.flushing.End()), f.mtime, true
}

// MarkMtimeSeen records that a program has seen the time of the file's last write.
func (d *Data) MarkMtimeSeen(ino lcfs.Ino) {
	withLockedFile(d, ino, func(f *file) { f.told = f.mtime })
}

// WasMtimeSeen reports whether a program has seen the time of the file's last write.
func (d *Data) WasMtimeSeen(ino lcfs.Ino) (told bool) {
	withLockedFile(d, ino, func(f *file) { told = f.told == f.mtime })
	return told
}

// NoteNewerMtime records that the file's inode record has a newer modification time than all writes
// so far.
func (d *Data) NoteNewerMtime(ino lcfs.Ino) { withLockedFile(d, ino, func(f *file) { f.setMtime(0) }) }

// withLockedFile calls do with the file locked, if d has any state for the file.
func withLockedFile(d *Data, ino lcfs.Ino, do func(f *file)) {
	f := d.pinFile(ino, false)
	if f == nil {
		return
	}
	defer d.unpin(f)
	f.mu.Lock()
	defer f.mu.Unlock()
	do(f)
}

// PendingBytes returns how many bytes of a file are dirty or in flight.
func (d *Data) PendingBytes(ino lcfs.Ino) int64 {
	f := d.pinFile(ino, false)
	if f == nil {
		return 0
	}
	defer d.unpin(f)
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.sumPendingBytes()
}

// sumPendingBytes is PendingBytes. The caller holds mu.
func (f *file) sumPendingBytes() (sum int64) {
	for _, m := range [...]*ranges.Map[piece]{&f.dirty, &f.flushing} {
		for _, it := range m.All() {
			sum += it.Len
		}
	}
	return sum
}

// PrepareTruncate is like WriteOut for the bytes below offset size, and also waits for all jobs in
// flight. It drops nothing, as the truncation may still fail.
func (d *Data) PrepareTruncate(ctx context.Context, ino lcfs.Ino, size int64) error {
	f := d.pinFile(ino, false)
	if f == nil {
		return nil
	}
	defer d.unpin(f)
	return d.flushFiles(ctx, []*file{f}, lcfs.Range{Len: size})
}

// Truncate drops the dirty bytes from offset size on, and never waits. It does nothing and returns
// false if a job in flight reaches beyond size, or if the file is logged; call PrepareTruncate
// then. The caller truncates the committed extents, and blocks writes meanwhile.
func (d *Data) Truncate(ino lcfs.Ino, size int64) (done bool) {
	done = true
	withLockedFile(d, ino, func(f *file) {
		done = len(f.appendJobsInFlight(nil, size)) == 0 && !f.isLogged()
		if done {
			f.dropDirty(lcfs.Range{Off: size, Len: lcfs.MaxFileSize - size})
			f.run = lcfs.Range{}
		}
	})
	return done
}

// Forget drops the dirty data and the recorded losses of a deleted inode. A logged file keeps its
// bytes until their commit skips them, as the deletion may still be lost.
func (d *Data) Forget(ino lcfs.Ino) {
	withLockedFile(d, ino, func(f *file) {
		f.mapped = false
		if f.isLogged() {
			return
		}
		f.setWaitingBytes(0) // jobs in flight will not come back
		f.dropDirty(everything)
	})
	d.cfg.Losses.Forget(ino)
	d.writer.NoteDeletion()
}

// Append writes p at the end that the file has at the moment of the commit, and waits until p is
// durable and committed. It serves files that several mounts append to. Append does not retain p.
// No signal ends that wait (package interrupt). If ctx ends for another reason, the write may still
// take effect after the error; Append calls over once it cannot any more.
func (d *Data) Append(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, p []byte, mtime int64,
	over func()) error {
	started := false
	defer func() {
		if !started {
			over()
		}
	}()
	if len(p) == 0 {
		return nil
	}
	if len(p) > chunkio.MaxJob {
		return &lcfs.Error{Op: "append", Kind: lcfs.Limit, Ino: ino}
	}
	if err := d.WriteOut(ctx, ino); err != nil {
		return err
	}
	who := shares.PartyOf(ctx)
	counted, err := d.mem.awaitRoom(ctx, who, len(p), d.requestFlushAll)
	if err != nil {
		return err
	}
	f := d.pinFile(ino, true)
	defer d.unpin(f)
	if err := f.lockForChange(ctx, lcfs.Range{}); err != nil {
		d.mem.add(who, -counted)
		return err
	}
	b := d.pool.Get(len(p))
	copy(b, p)
	d.mem.add(who, int64(cap(b))-counted)
	done := make(chan error, 1)
	started = true
	j := &chunkio.Job{
		Ino: ino, FID: fid, Mtime: mtime, Append: true, Note: handover.NoteOf(ctx), Wait: true, Attend: true,
		Runs:  []chunkio.Run{{Parts: [][]byte{b}, Compress: rules.chooseCompress(int64(len(p)), true)}},
		Class: rules.Class,
	}
	j.Done = func(err error) {
		d.endJob(j, int64(len(b)), err)
		d.mem.add(who, -int64(cap(b)))
		d.pool.Put(b)
		over()
		done <- err
	}
	d.meter.beginJob(j, int64(len(b)))
	d.writer.Write(j)
	f.mu.Unlock()
	defer waits.For(ctx, waits.Upload).End()
	ctx.Done() // as in awaitJobs
	d.writer.Attend()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return lcfs.E("append", lcfs.Interrupted, ctx.Err())
	}
}
