package filedata

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/interrupt"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// ownChunk is the size of a flush from which on a file fills chunks of its own.
const ownChunk = 1 << 20

// maxRuns bounds the extents of one job.
const maxRuns = 1000

// Rules say how a file's new bytes are stored.
type Rules struct {
	Class    lcfs.StorageClass
	Compress bool
	IsUnsure bool // Compress is off only because the rule is not known yet; see SettleCompression
}

// chooseCompress returns whether a job of this size is compressed. A small job that a program has
// to sync stays plain, so that fsync takes no longer; defragmentation compresses it later.
func (r Rules) chooseCompress(size int64, synced bool) chunkio.Compress {
	switch {
	case !r.Compress:
		return chunkio.Never
	case synced && size <= lcfs.MaxRedoCommand:
		return chunkio.Later
	}
	return chunkio.Now
}

// SettleCompression gives a file's dirty bytes the rule that load returns, if they were written
// without knowing it. It holds no lock while load runs.
func (d *Data) SettleCompression(ino lcfs.Ino, load func() bool) {
	isUnsure := false
	if withLockedFile(d, ino, func(f *file) { isUnsure = f.rules.IsUnsure }); !isUnsure {
		return
	}
	on := load()
	withLockedFile(d, ino, func(f *file) {
		if f.rules.IsUnsure {
			f.rules.Compress, f.rules.IsUnsure = on, false
		}
	})
}

// Write copies p into the file's dirty data at offset off. mtime is the time of the write, in
// nanoseconds since 1970. Write blocks while the party of ctx has its share of the memory,
// or of the line.
func (d *Data) Write(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, off int64, p []byte,
	mtime int64) error {
	return d.write(ctx, ino, fid, rules, off, p, mtime, nil)
}

// ErrEndMoved is the error of a WriteAtEnd that has written nothing, because the file may end
// elsewhere by now.
var ErrEndMoved = lcfs.Errorf("append", lcfs.Conflict, "the end of the file may have moved")

// LossMark stands for a time without a loss and without the end of a session. Within such a time,
// only programs of this mount move the end of a file that has a write lease.
type LossMark struct{ session, losses uint64 }

// MarkLosses returns the present LossMark.
func (d *Data) MarkLosses() LossMark { return LossMark{d.cfg.Meta.Session(), d.cfg.Losses.Count()} }

func (d *Data) isCurrent(mark LossMark) bool {
	return mark == d.MarkLosses() && mark.session >= d.firstLiveSession.Load()
}

// WriteAtEnd is like Write, for an append to a file that ends at off. The caller takes mark before
// it checks its write lease and reads off. WriteAtEnd returns ErrEndMoved if mark is outdated after
// all waits. Otherwise it marks the handover.Note of ctx as made, so that the next process does not
// append again.
func (d *Data) WriteAtEnd(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, off int64, p []byte,
	mtime int64, mark LossMark) error {
	return d.write(ctx, ino, fid, rules, off, p, mtime, &mark)
}

// write is WriteAtEnd, or Write if mark is nil.
func (d *Data) write(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, off int64, p []byte, mtime int64,
	mark *LossMark) error {
	if len(p) == 0 {
		return nil
	}
	if off < 0 || off > lcfs.MaxFileSize-int64(len(p)) {
		return &lcfs.Error{Op: "write", Kind: lcfs.TooLarge, Ino: ino}
	}
	if err := d.endRecordsBeforeWrite(ctx, ino, len(p)); err != nil {
		return err
	}
	d.sendEarlierFiles(ino, off, len(p))
	who := shares.PartyOf(ctx)
	counted, err := d.mem.awaitRoom(ctx, who, len(p), d.requestFlushAll)
	if err != nil {
		return err
	}
	f := d.pinFile(ino, true)
	defer d.unpin(f)
	if err := f.lockForChange(ctx, lcfs.Range{Off: off, Len: int64(len(p))}); err != nil {
		d.mem.add(who, -counted)
		return err
	}
	defer f.mu.Unlock()
	var note *handover.Note
	if mark != nil {
		if !d.isCurrent(*mark) {
			interrupt.GuardOf(ctx).WithdrawChange()
			d.mem.add(who, -counted)
			return ErrEndMoved
		}
		note = handover.NoteOf(ctx)
	}
	f.recordWriteForTakeover(fid, mtime, rules)
	f.party, f.lastWrite = who, d.writes.Add(1)
	waiting := d.mem.add(who, f.writeOnce(note, off, p)-counted)
	f.guardPendingBytes()
	f.flushIfSequential(off, int64(len(p)))
	if waiting || d.hasMuchDirty() {
		d.requestFlushAll()
	}
	return nil
}

// lockForChange takes mu for a write to r, unless the call of ctx is interrupted or its program has
// lost a lock. LoseDirty takes mu, too. So the change either belongs to the session in which the
// program had its locks, or fails here. The write may also have to wait for a batch that carries
// the file.
func (f *file) lockForChange(ctx context.Context, r lcfs.Range) error {
	fence := losses.FenceOf(ctx)
	for {
		f.mu.Lock()
		await := f.findBatchToAwait(r)
		if fence.IsClosed() {
			await = func(context.Context) error { return fence.Reopen() }
		}
		if await == nil {
			break
		}
		f.mu.Unlock()
		if err := await(ctx); err != nil {
			return err
		}
	}
	err := interrupt.GuardOf(ctx).BeginChange()
	if err != nil {
		f.mu.Unlock()
	}
	return err
}

// flushIfSequential records a write, and starts to flush sequential writes piece by piece. The
// caller holds mu.
func (f *file) flushIfSequential(off, n int64) {
	if off != f.run.End() {
		f.run = lcfs.Range{Off: off}
	}
	f.run.Len += n
	step := f.d.pieceSize()
	if end := f.run.End() &^ (step - 1); end-f.run.Off >= step/2 {
		f.large = true
		f.startJobs(lcfs.Range{Off: f.run.Off, Len: end - f.run.Off}, chunkio.Job{Later: true})
		f.run = lcfs.Range{Off: end, Len: f.run.End() - end}
	}
}

// job is a part of a file on its way into a chunk.
type job struct {
	chunkio.Job
	size     int64
	end      int64         // of the last run
	kept     bool          // file.salvageUncommitted has passed a copy to Config.Keep
	reported bool          // file.dropAsLost has reported the job as lost
	waits    bool          // the bytes have found no room, and are dirty again; set before done is closed
	whyWait  error         // as in file
	outlives bool          // as waits, but the job's session has ended
	session  uint64        // in which the job began
	done     chan struct{} // closed when the file knows the outcome

	waitsSince int64       // as in file
	overtaken  atomic.Bool // the commit has skipped the job; see requireUnchangedSince
}

// isPending reports whether the job's bytes have not been given up. The caller holds file.mu.
func (j *job) isPending() bool { return !j.reported && !j.overtaken.Load() }

// startJobs hands the dirty bytes of r to the writer, in jobs modelled on proto. It skips bytes
// whose older version is in flight, because commits may come in any order and so must not overlap.
// It reports whether it skipped any. The caller holds mu.
func (f *file) startJobs(r lcfs.Range, proto chunkio.Job) (left bool) {
	free := []lcfs.Range{r}
	if len(f.flushing.Touching(r)) > 0 {
		free = f.flushing.Gaps(r)
		for _, it := range f.flushing.Touching(r) {
			left = left || len(f.dirty.Touching(it.Range.Intersect(r))) > 0
		}
	}
	var jobs []*job
	var total int64
	taken, step := f.dirty.CutAll(free), f.d.pieceSize()
	f.flushing.Add(taken)
	for _, it := range taken {
		total += it.Len
		for off, p := it.Off, bytesOf(it); len(p) > 0; {
			n := min(int64(len(p)), step-off%step)
			jobs = addToJobs(jobs, step, off, p[:n:n])
			off, p = off+n, p[n:]
		}
	}
	f.d.dirty.Add(-total)
	if f.dirty.Len() > 0 {
		f.since = f.d.cfg.Now()
	}
	f.large = f.large || total >= ownChunk
	proto.Ino, proto.FID, proto.Mtime, proto.Own = f.ino, f.fid, f.mtime, f.large
	proto.Class = f.rules.Class
	for _, j := range jobs {
		for i := range j.Runs {
			j.Runs[i].Compress = f.rules.chooseCompress(j.size, proto.Synced)
		}
		proto.Runs = j.Runs
		j.Job = proto
		if f.waitsSince != 0 && !f.isLogged() { // no other mount can have changed a logged file
			f.requireUnchangedSince(j, f.waitsSince)
		}
		f.submitJob(j)
	}
	if f.dirty.Len() == 0 {
		f.waitsSince = 0
	}
	return left
}

// addToJobs adds p to the last job, or to a new one. Runs end at multiples of step, so that the
// next run begins with a full block and their extents can be joined.
func addToJobs(jobs []*job, step, off int64, p []byte) []*job {
	if len(jobs) > 0 {
		j := jobs[len(jobs)-1]
		last := &j.Runs[len(j.Runs)-1]
		joins := off%step != 0 && j.end == off
		hasRoom := j.size < step && len(j.Runs) < maxRuns
		if joins || hasRoom {
			if joins {
				last.Parts = append(last.Parts, p)
			} else {
				j.Runs = append(j.Runs, chunkio.Run{Off: off, Parts: [][]byte{p}})
			}
			j.size, j.end = j.size+int64(len(p)), off+int64(len(p))
			return jobs
		}
	}
	j := &job{size: int64(len(p)), end: off + int64(len(p)), done: make(chan struct{})}
	j.Runs = []chunkio.Run{{Off: off, Parts: [][]byte{p}}}
	return append(jobs, j)
}

func rangeOf(r *chunkio.Run) lcfs.Range {
	out := lcfs.Range{Off: r.Off}
	for _, p := range r.Parts {
		out.Len += int64(len(p))
	}
	return out
}

// submitJob gives a job to the writer. The caller holds mu.
func (f *file) submitJob(j *job) {
	f.jobs[j], j.session = struct{}{}, f.d.cfg.Meta.Session()
	f.d.addPin(f)
	j.Done = func(err error) {
		f.d.endJob(&j.Job, j.size, err)
		f.finishJob(j, err)
	}
	f.d.askForExtents(j)
	f.d.meter.beginJob(&j.Job, j.size)
	f.d.writer.Write(&j.Job)
}

// dropAsLost drops the file's dirty data after other data of the file was lost or cannot be
// written. It records the loss before it calls Config.Keep, which looks up in Config.Losses whether
// the loss was reported. The caller holds mu.
func (f *file) dropAsLost(why error) {
	f.d.cfg.Losses.Add(f.ino, &lcfs.Error{Op: "write back", Kind: lcfs.KindOf(why), Ino: f.ino, Err: why})
	f.salvageUncommitted(why)
	f.dropDirty(everything)
	for j := range f.jobs {
		j.reported = true
	}
	if f.mapped && LacksRoom(why) {
		f.d.cfg.LostPages()
	}
}

func (f *file) finishJob(j *job, err error) {
	if j.overtaken.Load() {
		err = errOvertaken
	}
	if err == nil {
		f.d.cacheCommitted(j)
	}
	f.mu.Lock()
	j.outlives = err != nil && f.mayTryInNextSession(j, err)
	j.waits = f.mayWaitForRoom(j, err)
	if j.waits {
		j.whyWait = f.explainWait(err)
		f.whyWait = j.whyWait
	}
	if err != nil && !j.waits && !j.outlives {
		if j.overtaken.Load() {
			f.d.cfg.Overtaken(f.ino)
		}
		f.dropAsLost(err)
		f.d.cfg.Log.Error("the servers have not taken a write, so it is undone", "ino", f.ino, "err", err)
	}
	runs := make([]lcfs.Range, len(j.Runs))
	for i := range j.Runs {
		runs[i] = rangeOf(&j.Runs[i])
	}
	over := f.flushing.CutAll(runs)
	if j.waits || j.outlives {
		over = f.makeDirtyAgain(j, over)
	}
	f.releaseBuffers(over)
	f.lowerWaitingBytes()
	delete(f.jobs, j)
	if f.mapped {
		f.recordWaiting()
	}
	f.mu.Unlock()
	close(j.done)
	f.d.unpin(f)
}

// flushOld begins to flush the files with dirty data older than age.
func (d *Data) flushOld(age time.Duration) {
	limit := d.cfg.Now().Add(-age)
	for _, f := range d.pinAll() {
		f.mu.Lock()
		if f.dirty.Len() > 0 && !f.since.After(limit) {
			f.startJobs(lcfs.Range{Len: lcfs.MaxFileSize}, chunkio.Job{})
		}
		f.mu.Unlock()
		d.unpin(f)
	}
}

// pinAll pins and returns all files, in the order of their creation. A flush keeps that order, so
// the files of a directory lie side by side in a chunk.
func (d *Data) pinAll() []*file {
	d.mu.Lock()
	files := make([]*file, 0, len(d.files))
	for _, f := range d.files {
		f.pins++
		files = append(files, f)
	}
	d.mu.Unlock()
	slices.SortFunc(files, func(a, b *file) int { return cmp.Compare(a.ino, b.ino) })
	return files
}
