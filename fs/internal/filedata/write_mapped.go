package filedata

import (
	"cmp"
	"context"
	"time"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// A program gets no error from a store through a mapping, and the kernel writes each changed page
// back only once. So a file with such pages keeps its bytes when the cluster has no room: they
// become dirty again, and wait.
//
// Leases, locks and handles go back meanwhile, so another mount may change the file. The waiting
// bytes must not replace that change. Their commit is skipped then, and they become a lost write.

var errOvertaken = lcfs.Errorf("commit", lcfs.IO, "another mount has changed the file while these bytes waited")

// restAfter is how long a flush leaves waiting bytes alone after they have found no room. Programs
// flush at each unlock, and each try takes up to a second.
const restAfter = time.Second

// WriteMapped is like Write, for pages that a program has changed through a mapping. Until the file
// is clean again, its bytes wait in memory if the cluster is full. Call NoteVersion afterwards.
func (d *Data) WriteMapped(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, off int64, p []byte,
	mtime int64) error {
	f := d.pinFile(ino, true)
	defer d.unpin(f)
	f.mu.Lock()
	f.recordWriteForTakeover(fid, 0, rules)
	f.mapped = true
	f.recordWaiting()
	f.mu.Unlock()
	return d.Write(ctx, ino, fid, rules, off, p, mtime)
}

// RefuseMapped records the loss of pages for which the caller has found no room.
func (d *Data) RefuseMapped(ino lcfs.Ino, why error) {
	d.cfg.Log.Error("data lost", "ino", ino, "err", why)
	d.cfg.Losses.Add(ino, &lcfs.Error{Op: "write back", Kind: lcfs.KindOf(why), Ino: ino, Err: why})
	d.cfg.LostPages()
}

// mayWaitForRoom reports whether the bytes of a failed job may wait. If so, the file's memory
// counts as waiting. A quarter of the budget never waits, so that other writes find memory. That
// does not hold for a logged file. The caller holds mu.
func (f *file) mayWaitForRoom(j *job, why error) bool {
	if why != nil && f.mustKeepBytes(j, why) {
		if !j.outlives {
			f.setWaitingBytes(f.bufferBytes())
		}
		return !j.outlives
	}
	if !f.mapped || j.reported || lcfs.KindOf(why) != lcfs.NoSpace {
		return false
	}
	if f.setWaitingBytes(f.bufferBytes()) > f.d.mem.Limit()/4*3 {
		f.setWaitingBytes(0)
		return false
	}
	return true
}

// setWaitingBytes sets file.waiting, and returns the sum for all files. The caller holds mu, or the
// last pin.
func (f *file) setWaitingBytes(n int64) (sum int64) {
	n, f.waiting = n-f.waiting, n
	return f.d.waiting.Add(n)
}

// lowerWaitingBytes is called after the file has freed buffers. The caller holds mu.
func (f *file) lowerWaitingBytes() {
	if f.waiting > 0 {
		f.setWaitingBytes(min(f.waiting, f.bufferBytes()))
	}
}

// bufferBytes returns the size of the file's buffers. The caller holds mu.
func (f *file) bufferBytes() (sum int64) {
	seen := map[*buffer]bool{}
	for _, m := range [...]*ranges.Map[piece]{&f.dirty, &f.flushing} {
		for _, it := range m.All() {
			if b := it.Value.buf; !seen[b] {
				seen[b], sum = true, sum+int64(cap(b.b))
			}
		}
	}
	return sum
}

// recordWaiting tells the next process that the file is mapped, and since when its bytes wait. The
// caller holds mu.
func (f *file) recordWaiting() {
	since := f.waitsSince
	for j := range f.jobs {
		since = earlierTime(since, j.waitsSince)
	}
	f.record.Set(fileMapped, uint64(max(1, since)))
}

// earlierTime returns the earlier of two times; 0 stands for none.
func earlierTime(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// Version is the part of a file's record that shows a change of its content.
type Version struct {
	V            uint64
	Mtime, Ctime int64
	Layout       uint64 // differs if the extents or the size differ
}

// MayHaveOtherContent is false after chmod and rename, which keep the layout, and after compaction,
// which keeps the times. The mtime alone proves nothing, as a program may set it back.
func (v Version) MayHaveOtherContent(old Version) bool {
	return old.V == 0 || v.Mtime != old.Mtime || v.Ctime != old.Ctime && v.Layout != old.Layout
}

// contentHistory tells other mounts' changes of a file's content from all other new versions. The
// history lies beside the waiting bytes, because it must last as long as they do.
type contentHistory struct {
	latest  Version // that the masters are known to have; V = 0: none is known
	changed int64   // ctime of the last version in which another mount may have changed the content

	record handover.Record
}

// NoteVersion tells d of a version that the masters have of a file. own is false if another mount
// may have made it. Without an earlier version to compare, such a version counts as a change of the
// content. The caller must report each version on which this mount builds a change, and the result.
func (d *Data) NoteVersion(ino lcfs.Ino, v Version, own bool) {
	withLockedFile(d, ino, func(f *file) {
		h := &f.history
		if !f.mapped && f.guards == 0 || v.V <= h.latest.V {
			return
		}
		if !own && v.MayHaveOtherContent(h.latest) {
			h.changed = max(h.changed, v.Ctime)
		}
		h.latest = v
		f.recordHistory()
	})
}

// requireUnchangedSince makes the commit of a job depend on no other mount having changed the file
// after since.
func (f *file) requireUnchangedSince(j *job, since int64) {
	j.waitsSince = since
	j.Overtaken = func(isGone bool) bool {
		f.mu.RLock()
		defer f.mu.RUnlock()
		if !isGone && f.history.changed > since || isGone && f.mapped && f.guardedSince != 0 {
			j.overtaken.Store(true)
		}
		return j.overtaken.Load()
	}
}

// makeDirtyAgain makes the pieces of the failed job j dirty again. It returns the parts that
// programs have overwritten meanwhile. The caller holds mu.
func (f *file) makeDirtyAgain(j *job, failed []ranges.Item[piece]) (outdated []ranges.Item[piece]) {
	f.failed = f.d.cfg.Now()
	f.waitsSince = earlierTime(f.waitsSince, cmp.Or(j.waitsSince, f.failed.UnixNano()))
	if f.dirty.Len() == 0 {
		f.since = f.failed
	}
	for _, it := range failed {
		var left ranges.Map[piece]
		left.Put(it.Range, it.Value)
		for _, newer := range f.dirty.Touching(it.Range) {
			outdated = append(outdated, left.Cut(newer.Range)...)
		}
		for _, it := range left.All() {
			f.dirty.Put(it.Range, it.Value)
			f.d.dirty.Add(it.Len)
		}
	}
	return outdated
}

// isWaitingForRoom reports whether the bytes of a job that is done are dirty again.
func (j *job) isWaitingForRoom() bool { return j.waits }

// isBackingOff reports whether the file has bytes that have just found no room. The caller holds
// mu.
func (f *file) isBackingOff() bool {
	return f.waiting > 0 && f.dirty.Len() > 0 && f.d.cfg.Now().Sub(f.failed) < restAfter
}

// explainWait returns the error of a flush that leaves bytes waiting, after their job has failed.
// The caller holds mu.
func (f *file) explainWait(failure error) error {
	if f.isLogged() {
		why := "the volume has no room for their commit"
		if !LacksRoom(failure) {
			why = failure.Error()
		}
		return lcfs.Errorf("flush", lcfs.KindOf(failure), "synced writes are safe in the sync log, but %s", why)
	}
	return lcfs.Errorf("flush", lcfs.NoSpace, "stores through a mapping of inode %d wait in memory for room", f.ino)
}
