package metadata

import (
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/waits"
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
	// the homes of the last change that had several, such as a rename
	together []lcfs.Ino
}

// isOn reports whether further changes will probably follow at once.
func (s *series) isOn() bool { return s.length >= seriesLength && time.Since(s.last) < seriesGap }

func (s *series) noteChange(now time.Time) {
	if now.Sub(s.last) >= seriesGap {
		s.length, s.together = 0, nil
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

// listPartners returns the further directories whose write leases a series should get together
// with the one on dir.
func (c *cache) listPartners(dir lcfs.Ino) (partners []uint64) {
	if !slices.Contains(c.series.together, dir) {
		return nil
	}
	for _, other := range c.series.together {
		if other != dir && c.leases.former[other] != nil {
			partners = append(partners, uint64(other))
		}
	}
	return partners
}

// RegainLease waits for the mount's next hold, if a series has just lost the write lease on a
// file. The file's bytes then need no commit of their own.
func (v *DB) RegainLease(ctx context.Context, ino lcfs.Ino) error {
	v.mu.Lock()
	n := v.nodes[ino]
	mayRegain := n != nil && !n.gone && v.continuesSeries(n.Rec.Home())
	v.mu.Unlock()
	if !mayRegain {
		return nil
	}
	return v.View(ctx, func(tx *Tx) error {
		_, err := tx.Inode(ino)
		return err
	})
}

// NoteWrite counts the bytes of a program's write, and reports whether the mount has the file's
// write lease. An append is a change in the sense of a series, and so is a write that commits
// itself for lack of that lease.
func (v *DB) NoteWrite(ino lcfs.Ino, bytes int, appends, mayCommit bool) (owns bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var l *lease
	if n := v.nodes[ino]; n != nil && !n.gone {
		l = v.leases.leaseCovering(n)
	}
	owns = l != nil && l.write
	commits := mayCommit && !owns
	if appends || commits {
		v.series.noteChange(time.Now())
	}
	v.series.noteWrite(bytes)
	if l != nil {
		l.changed, l.written = true, l.written+bytes
	}
	if l != nil && l.kept {
		l.lastUse = time.Now()
	}
	return owns
}

// CountFileRead adds to the programs' reads of file data that are under way. These keep a recalled
// lease in use. It takes no lock.
func (v *DB) CountFileRead(n int32) { v.fileReads.Add(n) }

// KeptLeases holds recalled leases that the mount goes on using for a moment.
type KeptLeases struct {
	leases map[lcfs.Ino]*lease
	until  time.Time
}

// KeepLeases begins the recall of leases that the leader lets the mount keep for hold. The caller
// passes kept to RecallWhenIdle, unless it is nil, and the rest to Recall. Leases that are recalled
// during a hold join the ones that are kept already, and go back with the same flush.
func (v *DB) KeepLeases(dirs []lcfs.Ino, hold time.Duration) (kept *KeptLeases, rest []lcfs.Ino) {
	if hold <= 0 {
		return nil, dirs
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, dir := range dirs {
		l := v.leases.held[dir]
		if l == nil || l.spare {
			rest = append(rest, dir)
			continue
		}
		if v.kept == nil {
			kept = &KeptLeases{leases: map[lcfs.Ino]*lease{}, until: time.Now().Add(min(hold, maxHold))}
			v.kept = kept
		}
		l.kept, v.kept.leases[dir] = true, l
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
	v.kept = nil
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
	written, isUnused, changesAlone := 0, false, false
	for _, l := range kept.leases {
		if l.lastUse.After(lastUse) {
			lastUse = l.lastUse
		}
		written, isUnused = written+l.written, isUnused || !l.used
		if l.changed && !l.write {
			changesAlone = true
		}
	}
	needsWriteLease := changesAlone && v.series.isOn() // it comes only after the read lease is back
	if written >= holdBytes || needsWriteLease {
		return 0
	}
	// An operation that waits in a queue may be waiting for a mount that waits for this one. But
	// the answer that comes with a lease must get the time to arrive.
	reads := v.reads[0] + v.reads[1]
	isReading := reads+int(v.fileReads.Load()) > v.queuedReads || reads > 0 && isUnused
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

// awaitNextHold makes a Tx of a series wait, once, for the write lease that the mount has just
// lost. Its program would otherwise go on without the lease, and delay the return. The flush itself
// needs only the transactions that do not wait here.
func (tx *Tx) awaitNextHold(home lcfs.Ino) error {
	v := tx.v
	servesFlush := tx.bytes || tx.keeps != nil
	mayWait := !servesFlush && !tx.wrote && !tx.hasAwaitedHold
	if !mayWait || !v.continuesSeries(home) {
		return nil
	}
	tx.hasAwaitedHold = true
	r := v.leases.returning[home]
	return tx.requestFetch(func(ctx context.Context) error {
		if err := v.awaitReturn(ctx, r); err != nil {
			return err
		}
		v.mu.Lock()
		u := v.newCatchUp(home)
		v.mu.Unlock()
		return v.fetch.fetchPageOfInodes(ctx, []lcfs.Ino{home}, u)
	})
}

// awaitReturn waits until leases have gone back, but no longer than a hold may last: a slow flush
// must not stop the operations that need no lease. r may be nil. mu is not held.
func (c *cache) awaitReturn(ctx context.Context, r *Returning) error {
	if r == nil {
		return nil
	}
	waits.ClockOf(ctx).NoteRival()
	defer c.countQueuedRead()()
	select {
	case <-r.returned:
	case <-time.After(maxHold):
	case <-ctx.Done():
		return lcfs.E("wait for master", lcfs.Interrupted, ctx.Err())
	}
	return nil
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

func isSubset(part, all []lcfs.Ino) bool {
	return !slices.ContainsFunc(part, func(ino lcfs.Ino) bool { return !slices.Contains(all, ino) })
}
