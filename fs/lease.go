package fs

import (
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/session"
	"lcfs/pkg/lcfs"
)

// Granted is told by the session that this mount has leases on directories.
func (v *Volume) Granted(dirs []lcfs.Ino, write bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.joined {
		v.names.Grant(dirs, write)
	} else {
		v.alone = slices.Contains(dirs, lcfs.WholeVolume)
	}
}

// Recalled is told by the session that others want leases on directories. Those to read go back as
// soon as the kernel knows nothing of them, the others when changes and data are flushed too. What
// is open without a lease to write, the masters know of, and nobody else gets one on it; so the
// data that has to be flushed here never waits for a mount that waits for this one.
func (v *Volume) Recalled(dirs []lcfs.Ino, done func(dirs, open []lcfs.Ino)) (flush func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.joined {
		v.alone = false
		done(dirs, nil)
		return nil
	}
	r := v.names.Recall(dirs, done)
	if len(r.Read)+len(r.Write) == 0 {
		return nil
	}
	return func() {
		time.Sleep(r.Kernel)
		v.names.Return(r, r.Read, done)
		if len(r.Write) == 0 {
			return
		}
		ctx := context.Background() // the master ends the session if this takes too long
		if err := v.names.Flush(ctx); err != nil {
			v.cfg.Log.Error("changes are not flushed while another mount waits", "err", err)
		}
		v.ops.Appended()
		if err := v.data.WriteOutIf(ctx, func(ino lcfs.Ino) bool { return v.names.Within(ino, r.Write) }); err != nil {
			v.cfg.Log.Error("data is not flushed while another mount waits", "err", err)
		}
		v.names.Return(r, r.Write, done)
	}
}

// Slept is told by the session that leases to read are over.
func (v *Volume) Slept() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.joined {
		v.names.EndReadLeases()
	}
}

// Holdings tells the session what this mount has.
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
	v.names.Holdings(func(open, read, write, returning []lcfs.Ino) {
		tell(session.Holdings{Open: open, Read: read, Write: write, Returning: returning})
	})
}

// Ended is told by the session that the masters have ended it: what was pending is lost, and a new
// session begins.
func (v *Volume) Ended(err error, renew func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.alone = false
	if !v.joined {
		renew()
		return
	}
	v.data.Lose(err)
	v.ops.LoseLocks()
	v.names.Reset(err, renew)
}
