package mounts

import (
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
)

const maxDead = 64 // most sessions that one mount may report as dead

var errOthersSession = lcfs.Errorf("open session", lcfs.Unauthenticated, "the session is that of another member")

// checkHello refuses a first message that is no hello, or that comes from too old a mount.
func checkHello(h *wire.Hello) error {
	const op = "open session"
	if len(h.GetSid()) != len(lcfs.SessionID{}) {
		return lcfs.Errorf(op, lcfs.Invalid, "the first message is no hello with a session id")
	}
	err := version.Check(op, "this mount", h.Build)
	if isWorking := h.Position != nil || wasServedBefore(h); err != nil && isWorking {
		// After a lasting error, the mount would drop its pending changes. In an outage it keeps
		// them.
		return lcfs.E(op, lcfs.Unavailable, err)
	}
	return err
}

// handleHello begins or resumes the session. It returns the welcome and the keyring in it. A mount
// without a slot in the keyring gets the welcome together with the error, so it can see why.
func (t *mountStream) handleHello(h *wire.Hello) (*wire.Welcome, *keys.Keyring, error) {
	const op = "open session"
	all := t.all
	if err := t.identifyMount(h); err != nil {
		return nil, nil, err
	}
	var known bool
	var row state.Session
	all.view(func(v *state.View) { row, known = v.Session(t.sid) })
	if known && row.Client != t.client {
		return nil, nil, errOthersSession
	}
	if known || wasServedBefore(h) {
		// this master may have been suspended while another leader began or ended the session
		if err := all.term.Node.Verify(t.ctx); err != nil {
			return nil, nil, err
		}
	}
	cid := all.term.CID
	w := &wire.Welcome{Term: all.term.Number, Cid: cid[:], Masters: all.term.Masters(),
		Replicas: uint32(all.term.Cluster().Settings.Replicas),
		Members:  true, Prefetches: true, TimeLimits: true, Compression: true} // a mount of 0.6 reads these
	ring, refused := t.checkKeyring(w)
	if refused != nil && known {
		all.End(t.sid, removedKey)
		known = false
		if all.isOutForGood(ring, t.memberKey) && !all.listSharedMachines()[t.client] {
			all.cfg.ShutOut(t.client)
		}
	}
	if !known && wasServedBefore(h) {
		// The session began after the backup from which the masters were restored, or ended long
		// ago. The mount's leases and its cache are void.
		return nil, nil, lcfs.Errorf(op, lcfs.Fenced, "the masters do not know the session any more")
	}
	if refused != nil {
		return w, nil, refused
	}
	claimed, err := parseClaimedLocks(t.sid, h)
	if err != nil {
		return nil, nil, err
	}
	for _, sid := range h.Dead[:min(len(h.Dead), maxDead)] {
		t.endDeadSession(sid)
	}
	claim := h.Lease
	if !known {
		claim = 0
		if err := t.beginSession(h); err != nil {
			return nil, nil, err
		}
	}
	t.readOnly = t.readOnly || !t.mayWrite()
	if err = t.registerStream(h, claim, claimed, w); err != nil {
		return nil, nil, err
	}
	k, err := t.checkKeyring(w) // evictRemovedMembers finds this mount from now on, but may have run just before
	if err != nil {
		all.End(t.sid, removedKey)
		return w, nil, err
	}
	t.recordMember(k)
	t.nameMachine()
	w.Now = time.Now().UnixNano()
	return w, k, nil
}

// identifyMount records who the mount is. Kind Unauthenticated if it does not prove a member key.
func (t *mountStream) identifyMount(h *wire.Hello) error {
	t.sid, t.readOnly, t.resting = lcfs.SessionID(h.Sid), h.ReadOnly, h.Resting
	claim := keys.Claim{CID: t.term.CID, Session: t.sid, Machine: t.client}
	if !claim.SignedBy(h.Member, h.Proof) {
		return lcfs.Errorf("open session", lcfs.Unauthenticated, "this machine has not shown a key of the volume")
	}
	t.memberKey = [32]byte(h.Member)
	if h.Flushes {
		t.flushing.open()
	}
	return nil
}

// wasServedBefore reports whether the session has been served before: it says so, or it has
// answers, leases or locks. Open files do not count, as they outlive sessions.
func wasServedBefore(h *wire.Hello) bool {
	hasClaims := h.Lease != 0 || len(h.Read)+len(h.Write)+len(h.Locks) > 0
	return h.Welcomed || h.Acked > 0 || hasClaims
}

// registerStream makes t the stream of its session, with the leases and open inodes in h and the
// locks in claimed. claim is the number of the volume lease that the mount claims. registerStream
// records in the welcome whether the claim holds, whether the read leases have ended, and which
// locks have come back.
func (t *mountStream) registerStream(h *wire.Hello, claim uint64, claimed claimedLocks, w *wire.Welcome) error {
	const op = "open session"
	all := t.all
	t.place = status.CleanHost(h.Host) + ":" + state.CleanText(h.Mount)
	open, fits, late, suspended := all.pairWithLeaseDirs(h.Open), true, false, false
	var updateNote func(lcfs.SessionID) error // nil: the log needs no change
	all.updateSessions(func(table *sessions.Table) {
		// if this stream has ended meanwhile, the mount may have said a newer hello, which counts
		gone := t.ctx.Err() != nil && table.State(time.Now(), t.sid) != ""
		late, suspended = gone || table.Overdue(time.Now(), t.sid), all.resumed != nil
		if late || suspended {
			return
		}
		if before := all.byID[t.sid]; before != nil {
			before.cancel()
		}
		all.byID[t.sid], all.versions[t.sid] = t, version.OfPeer(h.Build)
		if t.resting {
			w.Resting = true
			if needsNote := table.Rest(time.Now(), t.sid); needsNote {
				updateNote = all.noteRestingSession
			}
		} else {
			var isNoted bool
			w.Lease = table.Hello(time.Now(), t.sid, claim)
			if w.Slept, isNoted = table.BeginWake(t.sid); isNoted {
				updateNote = all.removeSleepNote
			}
			fits = table.Claim(time.Now(), t.sid, claimedLeases(h, w.Slept))
		}
		all.opens.Replace(t.sid, open)
		w.Regained = t.replaceLocks(claimed)
	})
	if suspended {
		return lcfs.Errorf(op, lcfs.Unavailable, "the operator has just suspended the volume")
	}
	if late {
		return lcfs.Errorf(op, lcfs.Unavailable,
			"the mount keeps leases from other mounts for too long: its session is about to end")
	}
	if updateNote != nil {
		if err := updateNote(t.sid); err != nil {
			all.noteDisconnect(t)
			return err
		}
	}
	known := false
	all.view(func(v *state.View) { _, known = v.Session(t.sid) })
	if !known { // the session was ended during the hello
		all.releaseLocks(t.sid) // other owners may have had them before the hello claimed them
		all.ForgetSession(t.sid)
		return lcfs.Errorf(op, lcfs.Fenced, "the session has just ended")
	}
	if !fits {
		all.End(t.sid, "it says that it has leases which others have")
		return lcfs.Errorf(op, lcfs.Fenced, "the mount claims leases that other mounts hold")
	}
	return nil
}

// beginSession records a new session in the log.
func (t *mountStream) beginSession(h *wire.Hello) error {
	own := state.Session{SID: t.sid, Client: t.client, Host: state.CleanText(h.Host),
		MountPoint: state.CleanText(h.Mount),
		Began:      time.Now().UnixNano()}
	_, err := t.term.Propose(&state.BeginSession{Session: own})
	if lcfs.KindOf(err) == lcfs.Exist { // another hello was faster
		var first state.Session
		t.all.view(func(v *state.View) { first, _ = v.Session(t.sid) })
		if err = nil; first.Client != "" && first.Client != t.client {
			err = errOthersSession
		}
	}
	if err != nil {
		return err
	}
	t.all.noteNewMount()
	t.all.volumes.scheduleReplacedCheck(own)
	return nil
}

// endDeadSession ends a session whose process has died, as reported by another mount of the same
// machine.
func (t *mountStream) endDeadSession(sid []byte) {
	if len(sid) != len(t.sid) || lcfs.SessionID(sid) == t.sid {
		return
	}
	var old state.Session
	var known bool
	t.all.view(func(v *state.View) { old, known = v.Session(lcfs.SessionID(sid)) })
	if known && old.Client == t.client {
		t.all.End(old.SID, "its process has died")
	}
	t.all.view(func(v *state.View) { _, known = v.Session(lcfs.SessionID(sid)) })
	if !known { // no mount will ask for its locks again
		t.all.releaseLocks(lcfs.SessionID(sid))
	}
}
