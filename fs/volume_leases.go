package fs

import (
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/session"
	"lcfs/pkg/lcfs"
)

// sessionEvents receives the callbacks of a volume's session. A new callback belongs on this type,
// so that it stays out of the exported API. Some older callbacks are methods of Volume, because
// released versions export them.
type sessionEvents struct{ *Volume }

var _ session.Events = sessionEvents{}

// Granted records that the masters have granted this mount leases on directories.
func (v sessionEvents) Granted(g session.Grant) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.joined {
		v.db.Grant(g.Dirs, g.Write, metadata.Terms{Disputed: g.Disputed, Open: g.Open})
	} else {
		v.alone = slices.Contains(g.Dirs, lcfs.WholeVolume)
	}
}

// Recalled begins to return leases that another mount needs. The mount keeps them for hold, as long
// as its programs use them.
func (v sessionEvents) Recalled(dirs []lcfs.Ino, hold time.Duration,
	done func(dirs, open []lcfs.Ino)) (flush func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.joined {
		v.alone = false
		done(dirs, nil)
		return nil
	}
	kept, rest := v.db.KeepLeases(dirs, hold)
	r := v.db.Recall(rest, done)
	if kept == nil && len(r.Read)+len(r.Write) == 0 {
		return nil
	}
	return func() {
		var later sync.WaitGroup // another mount's flush may wait for a kept read lease
		defer later.Wait()
		if kept != nil {
			later.Go(func() { v.returnLeases(v.db.RecallWhenIdle(kept, done), done) })
		}
		v.returnLeases(r, done)
	}
}

// returnLeases returns read leases as soon as the kernel's cached entries have expired. It returns
// write leases after changes and data are flushed, too. Package sessions in the master says why the
// flush cannot deadlock with another mount.
func (v sessionEvents) returnLeases(r *metadata.Returning, done func(dirs, open []lcfs.Ino)) {
	defer r.End()
	time.Sleep(r.Kernel)
	v.db.Return(r, r.Read, done)
	if len(r.Write) == 0 {
		return
	}
	defer v.data.BeginRecall()()
	ctx := context.Background() // the master ends the session if this takes too long
	if err := v.db.Flush(ctx); err != nil {
		v.cfg.Log.Error("changes are not flushed while another mount waits", "err", err)
	}
	v.ops.Appended()
	if err := v.data.WriteOutIf(ctx, func(ino lcfs.Ino) bool { return v.db.Within(ino, r.Write) }); err != nil {
		v.cfg.Log.Error("data is not flushed while another mount waits", "err", err)
	}
	v.db.Return(r, r.Write, done)
}

// Slept ends the mount's read leases. The session calls it after the masters have heard nothing
// from the mount for too long; programs should not.
func (v *Volume) Slept() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.joined {
		v.db.EndReadLeases()
	}
}

// Holdings calls tell with the mount's open inodes and leases. The session calls it; programs
// should not.
func (v *Volume) Holdings(tell func(session.Holdings)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.joined {
		var h session.Holdings
		if v.alone {
			h.Write = []lcfs.Ino{lcfs.WholeVolume}
		}
		tell(h)
		return
	}
	v.db.Holdings(func(open, read, write, returning []lcfs.Ino) {
		tell(session.Holdings{Open: open, Read: read, Write: write, Returning: returning})
	})
}

// Ended gives up all pending changes and calls renew, which begins a new session. The session calls
// it when the masters have ended the session; programs should not.
func (v *Volume) Ended(err error, renew func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.alone = false
	if !v.joined {
		renew()
		return
	}
	v.ops.DoubtLocks() // first, so that no write comes between the two
	v.data.LoseDirty(err)
	v.rooms.Reset()
	v.db.Reset(err, renew)
}

// loseOpenChanges gives an error to the programs that have files open for writing, after the
// masters have gone back.
func (v *Volume) loseOpenChanges() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.joined {
		return
	}
	v.data.NoteRollback()
	if n := v.ops.LoseOpenChanges(); n > 0 {
		v.cfg.Log.Error("the masters have gone back, so open files may have lost changes", "files", n)
	}
}
