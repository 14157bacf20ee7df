package logstore

import (
	"slices"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
)

// DeleteRange shortens the log for raft: at the front after a snapshot, at the end where the leader
// has different entries, or entirely once a snapshot from the leader is installed. Kind Conflict:
// it would drop committed entries that no snapshot has.
func (l *Store) DeleteRange(from, to uint64) error {
	l.write.Lock()
	defer l.write.Unlock()
	err := l.deleteRange(from, to)
	if err != nil && lcfs.KindOf(err) != lcfs.Conflict {
		l.MarkBroken(err)
	}
	return err
}

func (l *Store) checkReplace(from uint64) error {
	if l.cfg.Replace == nil {
		return nil
	}
	return l.cfg.Replace(from)
}

func (l *Store) deleteRange(from, to uint64) error {
	l.mu.RLock()
	first, last := l.boundsLocked()
	l.mu.RUnlock()
	snapshot, _ := l.cfg.Snapshot()
	switch {
	case first == 0 || to < first || from > last:
		// raft asks for entries that an installed snapshot has replaced
		return nil
	case from > first || to >= last && first > snapshot:
		// StoreLogs gets the leader's entries next, and replaces these if there is space
		return l.checkReplace(from)
	case to < last:
		return l.dropSegmentsUpTo(min(to, l.cfg.Keep()))
	}
	if err := l.checkReplace(snapshot + 1); err != nil {
		return err
	}
	l.mu.Lock()
	l.believed = max(l.believed, last)
	l.mu.Unlock()
	return l.dropAll()
}

// dropAll drops all entries. The caller holds write.
func (l *Store) dropAll() error {
	l.mu.Lock()
	gone := l.dropFrom(0)
	l.mu.Unlock()
	return l.discardSegments(gone)
}

// dropFrom drops the entries from index on, and returns the segments that had no other entries,
// newest first. After a crash these segments may be back. The caller holds mu.
func (l *Store) dropFrom(index uint64) (gone []*segment) {
	for len(l.segments) > 0 && l.segments[len(l.segments)-1].first >= index {
		n := len(l.segments) - 1
		gone, l.segments = append(gone, l.segments[n]), l.segments[:n]
	}
	for _, s := range l.segments {
		s.dropFrom(index)
	}
	for n := len(l.recent); n > 0 && l.recent[n-1].Index >= index; n-- {
		l.held -= frameSize(len(l.recent[n-1].Data))
		l.recent = l.recent[:n-1]
	}
	return gone
}

// dropSegmentsUpTo removes the segments that have no entry after index. The caller holds write.
func (l *Store) dropSegmentsUpTo(index uint64) error {
	n := 0
	for n < len(l.segments)-1 && l.segments[n].lastIndex() <= index { // segments changes only under write
		n++
	}
	if n == 0 {
		return nil
	}
	if err := l.recordDroppedTerms(l.segments[0].first, l.segments[n-1].lastIndex()); err != nil {
		return err
	}
	l.mu.Lock()
	gone := l.segments[:n]
	l.segments = slices.Clone(l.segments[n:])
	l.mu.Unlock()
	return l.discardSegments(gone)
}

// DropSegmentsBefore removes the segments that end before index and before the newest snapshot's
// entry.
func (l *Store) DropSegmentsBefore(index uint64) error {
	l.write.Lock()
	defer l.write.Unlock()
	snapshot, term := l.cfg.Snapshot()
	at, err := l.IDAt(snapshot)
	// if the terms differ, a leader's snapshot is about to replace the whole log
	if index = min(index, snapshot); err != nil || index == 0 || at.Term != term {
		return err
	}
	if err = l.dropSegmentsUpTo(index - 1); err != nil {
		l.MarkBroken(err)
	}
	return err
}

// SealedBytesFrom returns the size of the segments before the last that reach at least to index.
func (l *Store) SealedBytesFrom(index uint64) (sum int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i, s := range l.segments {
		if i < len(l.segments)-1 && s.lastIndex() >= index {
			sum += s.size
		}
	}
	return sum
}

// discardSegments removes detached segments, or keeps one for re-use. It goes in the given order,
// so that a crash leaves no gap.
func (l *Store) discardSegments(gone []*segment) error {
	for _, s := range gone {
		kept := false
		err := l.cfg.Fault.At("consensus.log.trim")
		if err == nil && s.size == l.cfg.SegmentSize {
			kept, err = l.spares.recycleSegment(s)
		}
		if err == nil && !kept {
			if err = s.file.Close(); err == nil {
				err = l.cfg.FS.Remove(s.path)
			}
		}
		if err == nil {
			err = l.cfg.FS.SyncDir(l.cfg.Dir)
		}
		if err != nil {
			return lcfs.E("trim log", lcfs.IO, err)
		}
	}
	return nil
}

// MatchSnapshot makes the log agree with the newest snapshot when it is opened. A crash between the
// installation of a snapshot and the trimming of the log leaves entries that end below the
// snapshot, or differ from it; both are void.
func (l *Store) MatchSnapshot() error {
	index, term := l.cfg.Snapshot()
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	if first == 0 {
		return nil
	}
	if first > index+1 {
		return damageError(l.segments[0].path, 0, index+1, "the log begins later and no snapshot holds what was before")
	}
	if index == 0 || index < first {
		return nil
	}
	if index <= last {
		var e raft.Log
		if err := l.GetLog(index, &e); err != nil || e.Term == term {
			return err
		}
	}
	if err := l.checkReplace(index + 1); err != nil {
		return err
	}
	l.write.Lock()
	defer l.write.Unlock()
	return l.dropAll()
}

// SizeAfter returns the bytes of the entries after index.
func (l *Store) SizeAfter(index uint64) (sum int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.segments {
		if len(s.offsets) > 0 && s.lastIndex() > index {
			sum += s.end - int64(s.offsets[max(index+1, s.first)-s.first])
		}
	}
	return sum
}

// IsInReserve reports whether the disk is full and the log has reached the last quarter of its last
// segment. That quarter is reserved for commands that free space and for raft's own entries.
func (l *Store) IsInReserve() bool { return l.spares.lacksSpare() && !l.HasReserveLeft() }

// HasReserveLeft reports whether the last quarter of the last segment is unused.
func (l *Store) HasReserveLeft() bool { return !l.isInLastPart(4) }

// IsReserveHalfUsed is IsInReserve for the last eighth.
func (l *Store) IsReserveHalfUsed() bool { return l.spares.lacksSpare() && l.isInLastPart(8) }

func (l *Store) isInLastPart(parts int64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	n := len(l.segments)
	return n == 0 || l.segments[n-1].end > l.segments[n-1].size/parts*(parts-1)
}
