package filedata

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/logrecord"
	"lcfs/internal/synclog"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// See "The sync log" in the package comment.

const (
	maxEntry       = 256 << 10 // bytes; a larger fsync makes a commit
	maxLoggedFiles = 256       // limits the memory that can wait for room; half of it starts a checkpoint
)

// SyncLog is the sync log of a local volume, with the functions that its owner needs.
type SyncLog struct {
	Log  *synclog.Log // claimed by the caller
	Keys logrecord.Keys
	// FlushNames waits until the masters have applied all changes of names and attributes.
	FlushNames func(context.Context) error
	// IsGone reports whether a file has neither a name nor a handle.
	IsGone func(context.Context, lcfs.Ino) bool
}

// checkpoints is the state of a Data with a sync log.
type checkpoints struct {
	turn  slots        // admits one checkpoint
	files atomic.Int32 // that are logged
}

// logState is the part of a file that the sync log needs. It is guarded by file.mu.
type logState struct {
	last     uint64              // the file's last record; 0: the file is not logged
	unlogged ranges.Map[noValue] // written since that record
	size     int64               // of an entry with these ranges, at most
}

// noValue is the value of a set of ranges.
type noValue struct{}

// Slice returns the value of a part of a range. ranges.Map calls it.
func (noValue) Slice(_, _ int64) noValue { return noValue{} }

// isLogged reports whether the sync log has records of the file that count. The caller holds mu, or
// the last pin.
func (f *file) isLogged() bool { return f.logged.last != 0 }

// isWhollyLogged reports whether a replay would bring all uncommitted bytes back. The caller holds
// mu.
func (f *file) isWhollyLogged() bool { return f.isLogged() && f.logged.unlogged.Len() == 0 }

// mustKeepBytes reports whether the bytes of a failed job become dirty again, because fsync may
// have confirmed them. Bytes that can never be committed go to lost+found instead, or they would
// block all checkpoints. The caller holds mu.
func (f *file) mustKeepBytes(j *job, failure error) bool {
	isFinal := slices.Contains([]lcfs.Kind{lcfs.Corrupt, lcfs.Invalid, lcfs.Limit, lcfs.TooLarge}, lcfs.KindOf(failure))
	return f.isLogged() && j.isPending() && !isFinal
}

// setLogState sets file.logged. The caller holds mu.
func (f *file) setLogState(s logState) {
	if f.isLogged() {
		f.d.checkpoints.files.Add(-1)
	}
	f.logged = s
	if f.isLogged() {
		f.d.checkpoints.files.Add(1)
	}
}

// noteUnlogged records a write. The caller holds mu.
func (f *file) noteUnlogged(r lcfs.Range) {
	if f.isLogged() {
		f.logged.unlogged.Put(r, noValue{})
		f.logged.size += logrecord.RunOverhead + r.Len
	}
}

// IsLogged reports whether a replay of the sync log would write to a file.
func (d *Data) IsLogged(ino lcfs.Ino) (is bool) {
	if d.checkpoints.files.Load() > 0 {
		withLockedFile(d, ino, func(f *file) { is = f.isLogged() })
	}
	return is
}

// MayLog reports whether LogWrites is worth a try. Logged bytes may wait for long, so they must
// leave memory for other writes, and stop coming once any bytes have found no room.
func (d *Data) MayLog() bool {
	hasMemory := d.waiting.Load() == 0 && d.mem.Used() < d.mem.Limit()/2
	return d.cfg.SyncLog != nil && hasMemory && d.cfg.SyncLog.Log.IsAllowed()
}

// LogWrites makes the earlier writes to a file durable without a commit. If it returns false, the
// caller must call Fsync. The caller has asked MayLog, and has made the file's inode durable.
func (d *Data) LogWrites(ctx context.Context, ino lcfs.Ino) bool {
	var number uint64
	withLockedFile(d, ino, func(f *file) { number = f.addEntry() })
	if number == 0 {
		return false
	}
	ctx.Done() // as in awaitJobs
	if d.cfg.SyncLog.Log.Sync(number) != nil {
		return false
	}
	_ = d.cfg.Fault.At("synclog.written")
	return true
}

var entryBuffers = sync.Pool{New: func() any { return new([]byte) }}

// addEntry gives the log the file's bytes that are not durable. It returns the record that has the
// last of them, or 0 if the file needs a commit. The caller holds mu.
func (f *file) addEntry() (number uint64) {
	runs, ok := f.listUnlogged()
	if !ok {
		return 0
	}
	if len(runs) == 0 {
		return f.logged.last
	}
	entry := entryBuffers.Get().(*[]byte)
	defer entryBuffers.Put(entry)
	of := logrecord.File{Ino: f.ino, FID: f.fid, Mtime: f.mtime, Replicas: f.rules.Class.Replicas,
		Compress: f.rules.Compress}
	// A flush may have committed a run. An older record could then replace these bytes.
	isInMemory := func(off int64, dst []byte) bool { return len(f.fillFromMemory(off, dst)) == 0 }
	if *entry, ok = logrecord.AppendEntry((*entry)[:0], of, runs, isInMemory); !ok {
		return 0
	}
	if number = f.d.cfg.SyncLog.Log.Add(*entry); number == 0 {
		return 0
	}
	f.setLogState(logState{last: number})
	if f.d.checkpoints.files.Load() >= maxLoggedFiles/2 {
		f.d.cfg.SyncLog.Log.HastenCheckpoint()
	}
	return number
}

// listUnlogged returns the ranges for the file's next entry, and whether the file may get one. The
// caller holds mu.
func (f *file) listUnlogged() (runs []lcfs.Range, ok bool) {
	if f.flushes > 0 || f.mapped {
		return nil, false
	}
	if f.isLogged() {
		for _, it := range f.logged.unlogged.All() {
			runs = append(runs, it.Range)
		}
		return runs, f.logged.size <= maxEntry
	}
	if len(f.jobs) > 0 || f.d.checkpoints.files.Load() >= maxLoggedFiles {
		return nil, false
	}
	var size int64
	for _, it := range f.dirty.All() {
		if size += logrecord.RunOverhead + it.Len; size > maxEntry {
			return nil, false
		}
		runs = append(runs, it.Range)
	}
	return runs, true
}

// endRecordsBeforeWrite commits a logged file whose next fsync would not fit into an entry. On a
// full disk its bytes could otherwise take all memory. The pages of a mapping cannot be refused.
func (d *Data) endRecordsBeforeWrite(ctx context.Context, ino lcfs.Ino, n int) error {
	if d.checkpoints.files.Load() == 0 {
		return nil
	}
	outgrows := false
	withLockedFile(d, ino, func(f *file) {
		outgrows = f.isLogged() && !f.mapped && f.logged.size+logrecord.RunOverhead+int64(n) > maxEntry
	})
	if !outgrows {
		return nil
	}
	return d.WriteOut(ctx, ino)
}

// endRecords returns when no record of these files counts. The files get no new entry until resume,
// which the caller must also call after an error.
func (d *Data) endRecords(ctx context.Context, files []*file) (resume func(), err error) {
	if d.cfg.SyncLog == nil {
		return func() {}, nil
	}
	countFlush := func(n int) (isAnyLogged bool) {
		for _, f := range files {
			f.mu.Lock()
			f.flushes += n
			isAnyLogged = isAnyLogged || f.isLogged()
			f.mu.Unlock()
		}
		return isAnyLogged
	}
	if countFlush(1) {
		err = d.Checkpoint(ctx)
	}
	return func() { countFlush(-1) }, err
}

// Checkpoint commits the logged files, and ends all records that the sync log has now.
func (d *Data) Checkpoint(ctx context.Context) error {
	s := d.cfg.SyncLog
	select {
	case d.checkpoints.turn <- struct{}{}:
		defer func() { <-d.checkpoints.turn }()
	case <-ctx.Done():
		return lcfs.E("flush", lcfs.Interrupted, ctx.Err())
	}
	cut, hasRecords := s.Log.Cut()
	if !hasRecords {
		return nil
	}
	all := d.pinAll()
	defer unpinAll(all)
	logged := selectFiles(all, (*file).isLogged)
	if err := d.dropBytesIfGone(ctx, logged); err != nil {
		return err
	}
	if err := d.commitFiles(ctx, logged, everything, chunkio.Job{Wait: true, Attend: true}); err != nil {
		return err
	}
	// The commits have skipped deleted files, whose names could still come back with a crash.
	if err := s.FlushNames(ctx); err != nil {
		return err
	}
	_ = d.cfg.Fault.At("synclog.committed")
	if err := s.Log.Trim(cut); err != nil {
		return err
	}
	for _, f := range logged {
		f.mu.Lock()
		if cut.Follows(f.logged.last) {
			f.setLogState(logState{})
		}
		f.mu.Unlock()
	}
	return nil
}

// dropBytesIfGone drops the bytes of files whose removal is durable, such as a database's journals.
// A commit would skip them too, but only after it has found room for them and has sealed them.
func (d *Data) dropBytesIfGone(ctx context.Context, files []*file) error {
	s := d.cfg.SyncLog
	isPresent := func(f *file) bool { return !s.IsGone(ctx, f.ino) }
	gone := slices.DeleteFunc(slices.Clone(files), isPresent)
	if len(gone) == 0 {
		return nil
	}
	if err := s.FlushNames(ctx); err != nil {
		return err
	}
	for _, f := range slices.DeleteFunc(gone, isPresent) { // the flush may have lost a removal
		f.mu.Lock()
		f.dropDirty(everything)
		f.mu.Unlock()
	}
	return nil
}

// selectFiles calls matches with the lock of each file.
func selectFiles(files []*file, matches func(*file) bool) (some []*file) {
	for _, f := range files {
		f.mu.RLock()
		if matches(f) {
			some = append(some, f)
		}
		f.mu.RUnlock()
	}
	return some
}

// runCheckpoints serves the sync log until ctx ends.
func (d *Data) runCheckpoints(ctx context.Context) {
	if s := d.cfg.SyncLog; s != nil {
		s.Log.Run(ctx, (&logrecord.Sealer{Keys: s.Keys}).Seal, d.Checkpoint)
	}
}
