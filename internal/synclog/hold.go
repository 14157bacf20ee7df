package synclog

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	opHold       = "commit the sync log"
	holdPatience = 30 * time.Second
	guardLife    = 10 * time.Millisecond // of an answer of the guard
)

// Hold returns when no record counts, and keeps it so until release. Kinds: NoSpace or IO if the
// owner cannot commit the records; Unavailable if there is no owner.
func (l *Log) Hold(ctx context.Context) (release func(), err error) {
	if l == nil {
		return func() {}, nil
	}
	l.mu.Lock()
	l.holds++
	hasRecords, isClaimed := l.hasRecords(), l.isClaimed
	l.mu.Unlock()
	release = sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.holds--
	})
	switch {
	case !hasRecords:
	case !isClaimed:
		err = l.RefuseUnreplayed(opHold, lcfs.Unavailable)
	default:
		err = l.requestCheckpoint(ctx)
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// HoldForSession is Hold for the stream of a session. The owner's session needs none. Each error
// has Kind Unavailable, so that the mount tries again.
func (l *Log) HoldForSession(ctx context.Context, sid []byte) (release func(), err error) {
	if l.isOwnSession(sid) {
		return func() {}, nil
	}
	if release, err = l.Hold(ctx); err != nil {
		return nil, lcfs.Errorf("open session", lcfs.Unavailable, "%w", err)
	}
	return release, nil
}

func (l *Log) isOwnSession(sid []byte) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.session != lcfs.SessionID{} && string(sid) == string(l.session[:])
}

func (l *Log) requestCheckpoint(ctx context.Context) (err error) {
	ctx, cancel := wait.WithTimeout(ctx, holdPatience)
	defer cancel()
	reply := make(chan error, 1)
	select {
	case l.requests <- reply:
	case <-ctx.Done():
	}
	select {
	case err = <-reply:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err == nil {
		return nil
	}
	// Other kinds would make a mount that has asked for a snapshot reconnect, or end its session.
	if lcfs.KindOf(err) == lcfs.NoSpace {
		return lcfs.Errorf(opHold, lcfs.NoSpace, "%v", err).WithRemedy("make room on the disk of %s", l.cfg.Dir)
	}
	return lcfs.Errorf(opHold, lcfs.IO, "%v", err).WithRemedy("see the mount's log, and try again")
}

// RefuseUnreplayed returns the error for a program that needs the volume before a mount has
// replayed the log.
func (l *Log) RefuseUnreplayed(op string, kind lcfs.Kind) error {
	return lcfs.Errorf(op, kind, "the volume's last mount has crashed, and left synced writes in %s",
		l.cfg.path(File)).
		WithRemedy("mount the volume once, with 'lcfs mount --data-dir %s MOUNTPOINT', and unmount it",
			filepath.Dir(l.cfg.Dir))
}

// SetGuard sets the function that says whether new entries would be safe. With nil they are not.
func (l *Log) SetGuard(guard func() bool) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.guard, l.guardedAt = guard, time.Time{}
}

// IsAllowed reports whether the guard allows new entries. The owner asks before it calls Add.
func (l *Log) IsAllowed() bool {
	l.mu.Lock()
	guard, isAllowed, isRecent := l.guard, l.isAllowed, time.Since(l.guardedAt) < guardLife
	isHeld := l.holds > 0
	l.mu.Unlock()
	if guard == nil || isHeld {
		return false
	}
	if isRecent {
		return isAllowed
	}
	isAllowed = guard()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isAllowed, l.guardedAt = isAllowed, time.Now()
	return isAllowed
}
