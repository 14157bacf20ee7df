package synclog

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	checkpointAfter = 5 * time.Second
	checkpointBytes = ringSize / 4
	watchEvery      = 100 * time.Millisecond // Run asks the guard so often while records count
	restAfter       = time.Second            // Run rests so long after a failure
)

// Claim makes the caller the owner, unless the log has one. The owner calls NoteSession before each
// hello of a new session. It then calls ReadRecords and Run, and in the end Release.
func (l *Log) Claim() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	wasFree := !l.isClaimed
	l.isClaimed = true
	return wasFree
}

// Release ends a Claim, after Run has returned. It removes the file unless records count.
func (l *Log) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.awaitIdle()
	l.closeFile()
	if !l.hasRecords() {
		_ = l.removeFile() // the next Open tries again
	}
	l.isClaimed, l.isWanted, l.session = false, false, lcfs.SessionID{}
}

// AwaitsReplay reports whether records count and the log has no owner.
func (l *Log) AwaitsReplay() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasRecords() && !l.isClaimed
}

// NoteSession names the owner's session, whose stream needs no Hold.
func (l *Log) NoteSession(sid lcfs.SessionID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.session = sid
}

// ReadRecords returns the records that an earlier owner has left, oldest first. They count until
// the first checkpoint. isDamaged says that some may be missing; see CheckDamage.
func (l *Log) ReadRecords() (records []Record, isDamaged bool, err error) {
	if !l.HasRecords() {
		return nil, false, nil
	}
	content, err := l.cfg.readRing()
	for _, r := range content.records {
		if len(r.Sealed) > 0 {
			records = append(records, r)
		}
	}
	return records, content.isDamaged, err
}

// isFilling reports whether the ring fills up, or takes no entries until a checkpoint. The caller
// holds mu.
func (l *Log) isFilling() bool { return l.file == nil || l.head-l.tail > checkpointBytes }

// HastenCheckpoint makes the next checkpoint due. It does not wait.
func (l *Log) HastenCheckpoint() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.since = time.Time{}
	wait.Wake(l.wake)
}

// HasRecords reports whether records may count.
func (l *Log) HasRecords() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasRecords()
}

// Run lets the log take entries, and calls checkpoint as needed, until ctx ends. checkpoint calls
// Cut, commits the entries before the cut, and calls Trim.
func (l *Log) Run(ctx context.Context, seal Sealer, checkpoint func(context.Context) error) {
	l.mu.Lock()
	l.seal = seal
	l.mu.Unlock()
	watch := time.NewTimer(0)
	defer watch.Stop()
	for hasFailed := false; ; {
		select {
		case <-ctx.Done():
			return
		case reply := <-l.requests:
			reply <- checkpoint(ctx)
		case <-watch.C:
		case <-l.wake:
		}
		err := l.checkpointOrCreate(ctx, checkpoint)
		if l.HasRecords() {
			watch.Reset(watchEvery)
		}
		if err != nil && ctx.Err() == nil {
			if !hasFailed {
				l.cfg.Log.Warn("the sync log takes no new writes, and keeps those that it has", "err", err)
			}
			_ = wait.Sleep(ctx, restAfter) // the loop notices the end of ctx
		}
		hasFailed = err != nil
	}
}

// checkpointOrCreate does the work that is due. Once the guard allows no more entries, the disk may
// be filling up, so the records need their commit soon.
func (l *Log) checkpointOrCreate(ctx context.Context, checkpoint func(context.Context) error) error {
	l.mu.Lock()
	hasRecords, isDue := l.hasRecords(), l.isFilling() || time.Since(l.since) >= checkpointAfter
	l.mu.Unlock()
	if hasRecords && (isDue || !l.IsAllowed()) {
		if err := checkpoint(ctx); err != nil {
			return err
		}
	}
	return l.createFileIfWanted()
}
