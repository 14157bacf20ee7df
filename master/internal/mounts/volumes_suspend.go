package mounts

import (
	"context"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// holdHelloFor is how long a hello waits for the end of a suspension. A mount repeats a refused
// hello at once, and gives up on a master that has not answered for 10 s.
const holdHelloFor = 5 * time.Second

// Suspend stops the mounts of a further volume, and returns when they have no stream any more. It
// names the mounts that did not confirm their last flush. A second call does nothing.
func (all *Mounts) Suspend() (unflushed []string, err error) {
	all.suspending.Lock()
	defer all.suspending.Unlock()
	if all.awaitedResume() != nil {
		return nil, nil
	}
	if _, err := all.term.Propose(state.SetSuspended(all.number, time.Now())); err != nil {
		return nil, err
	}
	all.updateSessions(func(t *sessions.Table) {
		all.pause()
		for sid := range all.byID { // without a lease, a mount tells no program that a change is done
			all.sendLeaseActions(t.RecallAll(time.Now(), sid))
		}
	})
	unflushed = all.volumes.snapshots.Flush(all.term.Context(), state.OnlyVolume(all.number))
	all.updateSessions(func(*sessions.Table) {
		streams := all.byID
		all.byID = map[lcfs.SessionID]*mountStream{} // first, so that no dropped wait gives a lock to another mount
		for sid, t := range streams {
			t.cancel()
			all.dropStream(sid)
		}
		for _, m := range all.tallies.of {
			m.reported = time.Time{}
		}
	})
	all.log.Warn("volume suspended")
	return unflushed, nil
}

// pause refuses all further hellos, and stops the sessions' timeouts. The caller holds all.mu.
func (all *Mounts) pause() {
	all.resumed = make(chan struct{})
	all.table.Pause()
}

// Resume ends a suspension, if there is one.
func (all *Mounts) Resume() error {
	all.suspending.Lock()
	defer all.suspending.Unlock()
	if all.awaitedResume() == nil {
		return nil
	}
	if _, err := all.term.Propose(state.SetSuspended(all.number, time.Time{})); err != nil {
		return err
	}
	all.updateSessions(func(t *sessions.Table) {
		t.Resume(time.Now())
		close(all.resumed)
		all.resumed = nil
	})
	all.log.Info("volume resumed")
	return nil
}

// awaitedResume returns a channel that Resume closes, or nil if the volume is not suspended.
func (all *Mounts) awaitedResume() <-chan struct{} {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.resumed
}

// holdHello returns the refusal of a hello in a suspended volume, or nil. A new mount gets one that
// makes it fail. A running mount waits, and then gets one that makes it try again.
func (all *Mounts) holdHello(ctx context.Context, up *wire.Up) *wire.Down {
	resumed := all.awaitedResume()
	if resumed == nil {
		return nil
	}
	kind := lcfs.Invalid
	if all.isRunningMount(up.GetHello()) {
		kind = lcfs.Unavailable
		select {
		case <-resumed:
		case <-time.After(holdHelloFor):
		case <-ctx.Done():
		case <-all.term.Done():
		}
	}
	var err error
	if all.term.View(func(v *state.View) { err = v.RefuseSuspended("open session", kind, all.number) }); err == nil {
		return nil
	}
	d := errorMessage(up.Id, err)
	d.Body = &wire.Down_Welcome{Welcome: &wire.Welcome{Masters: all.term.Masters(), Suspended: true}}
	return d
}

// isRunningMount reports whether the mount has had a welcome, in this session or in an earlier one.
func (all *Mounts) isRunningMount(h *wire.Hello) (known bool) {
	if len(h.GetSid()) != len(lcfs.SessionID{}) {
		return false
	}
	all.view(func(v *state.View) { _, known = v.Session(lcfs.SessionID(h.Sid)) })
	return known || wasServedBefore(h) || len(h.Servers.GetList()) > 0
}

// forgetSuspension deletes the option of a destroyed volume.
func (vs *Volumes) forgetSuspension(n lcfs.VolumeNumber) (err error) {
	var since time.Time
	if vs.term.View(func(v *state.View) { since = v.SuspendedSince(n) }); !since.IsZero() {
		_, err = vs.term.Propose(state.SetSuspended(n, time.Time{}))
	}
	return err
}
