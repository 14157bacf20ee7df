package filedata

import (
	"time"

	"lcfs/pkg/lcfs"
)

// Stores through a mapping outlive their session: the kernel keeps its dirty pages, and a mapping
// that fell back to older content would make SQLite forget commits. But the session's locks are
// gone. So the stores count as waiting bytes, which replace no change of another mount.

// sessionPause is how long a flush waits for the next session before it tries again.
const sessionPause = 10 * time.Millisecond

// GuardStores makes the pending and the coming pages of these files count as having waited since a
// time, in nanoseconds since 1970. Call it before the next session reads a record, and call end
// when the kernel has written back the pages that were dirty then.
func (d *Data) GuardStores(inos []lcfs.Ino, since int64) (end func()) {
	files := make([]*file, len(inos))
	for i, ino := range inos {
		f := d.pinFile(ino, true) // the pin keeps the history
		f.mu.Lock()
		if f.guards++; f.guards == 1 {
			f.guardedSince = since
		}
		f.guardPendingBytes()
		f.mu.Unlock()
		files[i] = f
	}
	return func() {
		for _, f := range files {
			f.mu.Lock()
			f.guards--
			f.mu.Unlock()
		}
		unpinAll(files)
	}
}

// NoteSessionEnd lets the jobs of guarded files try again in the next session, and outdates every
// LossMark. Call it before the commands of the current session fail.
func (d *Data) NoteSessionEnd() { d.firstLiveSession.Store(d.cfg.Meta.Session() + 1) }

// NoteRollback makes all guarded stores count as overtaken, after the masters have gone back. Their
// pages build on content that may be gone, and the masters use the numbers of versions again.
func (d *Data) NoteRollback() {
	files := d.pinAll()
	defer unpinAll(files)
	for _, f := range files {
		f.mu.Lock()
		if h := &f.history; f.mapped || f.guards > 0 {
			h.latest, h.changed = Version{}, max(h.changed, f.guardedSince+1, d.cfg.Now().UnixNano())
			f.recordHistory()
		}
		f.mu.Unlock()
	}
}

// isGuarded reports whether the file's bytes outlive the session. The caller holds mu.
func (f *file) isGuarded() bool { return f.mapped && f.guards > 0 }

// guardPendingBytes applies the guard to the dirty bytes, and to the jobs that may become dirty
// again. The caller holds mu.
func (f *file) guardPendingBytes() {
	if !f.isGuarded() {
		return
	}
	for j := range f.jobs {
		j.waitsSince = earlierTime(j.waitsSince, f.guardedSince)
	}
	if f.dirty.Len() > 0 {
		f.waitsSince = earlierTime(f.waitsSince, f.guardedSince)
	}
	f.recordWaiting()
}

// mayTryInNextSession reports whether the bytes of a failed job become dirty again, because its
// session has ended. The caller holds mu.
func (f *file) mayTryInNextSession(j *job, failure error) bool {
	isGuardedStore := f.mapped && j.waitsSince != 0 && j.isPending()
	return (isGuardedStore || f.mustKeepBytes(j, failure)) && j.session < f.d.firstLiveSession.Load()
}
