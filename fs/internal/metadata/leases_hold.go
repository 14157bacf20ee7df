package metadata

import (
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// See "Shared directories" in the package comment.

const (
	// The hold of a far mount lasts holdRoundTrips, up to maxHold. The leader has a lower limit.
	holdRoundTrips = 8
	maxHold        = time.Second
	// A recalled lease goes back once no operation has used it for idleAfter, or once programs have
	// written holdBytes under it.
	idleAfter = 2 * time.Millisecond
	holdBytes = 1 << 20

	// A series has at least seriesLength changes, with less than seriesGap between them.
	seriesLength = 4
	seriesGap    = 100 * time.Millisecond
)

// holdLength returns the hold that the mount asks for. It takes no lock.
func (f *fetcher) holdLength() time.Duration { return min(holdRoundTrips*f.roundTrip(), maxHold) }

// series follows the latest changes of programs, in all directories. Guarded by DB.mu.
type series struct {
	length  int
	last    time.Time // of the last change, plus the time for which operations have waited since
	written int       // bytes since the last change
}

// isOn reports whether further changes will probably follow at once.
func (s *series) isOn() bool { return s.length >= seriesLength && time.Since(s.last) < seriesGap }

func (s *series) noteChange(now time.Time) {
	if now.Sub(s.last) >= seriesGap {
		s.length = 0
	}
	s.length, s.last, s.written = s.length+1, now, 0
}

// noteWait records that an operation has waited for the masters since began. That is no gap.
func (s *series) noteWait(began time.Time) {
	if began.Sub(s.last) < seriesGap && began.After(s.last) {
		s.last = s.last.Add(time.Since(began))
	}
}

// noteWrite ends the series if its files are large. A hold would have few of them, and the mounts
// would take turns to send them.
func (s *series) noteWrite(bytes int) {
	if s.written += bytes; s.written > holdBytes/seriesLength {
		s.length = 0
	}
}

// continuesSeries reports whether the next request for a directory should ask for its write lease.
func (c *cache) continuesSeries(dir lcfs.Ino) bool {
	former := c.leases.former[dir]
	wasChanged := former != nil && former.lease.changed
	return wasChanged && c.leases.held[dir] == nil && c.series.isOn()
}

// BeginWrite is called before a program's write that would need a commit of its own without the
// write lease. In a series, it waits for the mount's next hold. An append counts as a change.
func (v *DB) BeginWrite(ctx context.Context, ino lcfs.Ino, bytes int, appends bool) error {
	v.mu.Lock()
	n, mayRegain := v.nodes[ino], false
	if n != nil && !n.gone {
		l, now := v.leases.leaseCovering(n), time.Now()
		if appends || l == nil || !l.write {
			v.series.noteChange(now)
		}
		if l != nil {
			l.lastUse, l.changed, l.written = now, true, l.written+bytes
		}
		mayRegain = l == nil && v.continuesSeries(n.Rec.Home())
	}
	v.series.noteWrite(bytes)
	v.mu.Unlock()
	if !mayRegain {
		return nil
	}
	return v.View(ctx, func(tx *Tx) error {
		_, err := tx.Inode(ino)
		return err
	})
}

// NoteWrite is BeginWrite for any other write.
func (v *DB) NoteWrite(bytes int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.series.noteWrite(bytes)
}

// KeptLeases holds recalled leases that the mount goes on using for a moment.
type KeptLeases struct {
	leases map[lcfs.Ino]*lease
	until  time.Time
}

// KeepLeases begins the recall of leases that the leader lets the mount keep for hold. The caller
// passes kept to RecallWhenIdle, unless it is nil, and the rest to Recall.
func (v *DB) KeepLeases(dirs []lcfs.Ino, hold time.Duration) (kept *KeptLeases, rest []lcfs.Ino) {
	if hold <= 0 {
		return nil, dirs
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	kept = &KeptLeases{leases: map[lcfs.Ino]*lease{}, until: time.Now().Add(min(hold, maxHold))}
	for _, dir := range dirs {
		if l := v.leases.held[dir]; l == nil || l.spare {
			rest = append(rest, dir)
		} else if !l.kept {
			l.kept, kept.leases[dir] = true, l
		}
	}
	if len(kept.leases) == 0 {
		return nil, rest
	}
	return kept, rest
}

// RecallWhenIdle waits until the hold of kept leases is over, or programs no longer use them. It
// then acts as Recall.
func (v *DB) RecallWhenIdle(kept *KeptLeases, done func(dirs, open []lcfs.Ino)) *Returning {
	v.mu.Lock()
	defer v.mu.Unlock()
	for pause := v.timeUntilIdle(kept); pause > 0; pause = v.timeUntilIdle(kept) {
		v.mu.Unlock()
		time.Sleep(pause)
		v.mu.Lock()
	}
	var dirs []lcfs.Ino
	for dir, l := range kept.leases {
		if v.leases.held[dir] == l { // otherwise the lease has ended in another way
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return v.recall(dirs, done)
}

// timeUntilIdle returns the time before which kept leases need not go back.
func (v *DB) timeUntilIdle(kept *KeptLeases) time.Duration {
	var lastUse time.Time
	written, isUnused := 0, false
	for _, l := range kept.leases {
		if l.lastUse.After(lastUse) {
			lastUse = l.lastUse
		}
		written, isUnused = written+l.written, isUnused || !l.used
	}
	if written >= holdBytes {
		return 0
	}
	// An operation that waits in a queue may be waiting for a mount that waits for this one. But
	// the answer that comes with a lease must get the time to arrive.
	reads := v.reads[0] + v.reads[1]
	isReading := reads > v.queuedReads || reads > 0 && isUnused
	if isReading || v.journal.hasChangeAloneInFlight() {
		lastUse = time.Now()
	}
	return min(time.Until(lastUse.Add(idleAfter)), time.Until(kept.until))
}

func (j *journal) hasChangeAloneInFlight() bool {
	for b := range j.inFlight {
		if b.alone {
			return true
		}
	}
	return false
}

// awaitReturn makes a Tx wait, once, for the return of a write lease whose hold is over. Its
// program would otherwise go on without the lease, and delay the return. The flush itself needs
// only the transactions that do not wait here; the limit of time is for safety.
func (tx *Tx) awaitReturn(home lcfs.Ino) error {
	r := tx.v.leases.returning[home]
	if r == nil || !r.hasWriteLease(home) {
		return nil
	}
	servesFlush := tx.bytes || tx.keeps != nil
	mayWait := !servesFlush && !tx.wrote && !tx.hasAwaitedReturn
	if !mayWait || !tx.v.continuesSeries(home) {
		return nil
	}
	tx.hasAwaitedReturn = true
	return tx.requestFetch(func(ctx context.Context) error {
		defer tx.v.countQueuedRead()()
		select {
		case <-r.returned:
		case <-time.After(maxHold):
		case <-ctx.Done():
			return lcfs.E("wait for master", lcfs.Interrupted, ctx.Err())
		}
		return nil
	})
}

// countQueuedRead counts a read that waits for other mounts, until end is called. mu is not held.
func (c *cache) countQueuedRead() (end func()) {
	add := func(n int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.queuedReads += n
	}
	add(1)
	return func() { add(-1) }
}
