package mounts

import (
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

const maxDead = 64 // sessions that one mount reports as dead

// hello begins the session or goes on with it. It returns the keyring that is in the welcome. Who
// has no slot gets one that shows him that.
func (t *mountStream) hello(h *wire.Hello) (*wire.Welcome, *keys.Keyring, error) {
	const op = "open session"
	if len(h.GetSid()) != len(t.sid) {
		return nil, nil, lcfs.Errorf(op, lcfs.Invalid, "the first message is no hello with a session id")
	}
	all := t.all
	t.sid, t.readOnly, t.bindsKeys = lcfs.SessionID(h.Sid), h.ReadOnly, h.BindsKeys
	if h.Flushes {
		t.flushing.begin()
	}
	if err := t.identify(h); err != nil {
		return nil, nil, err
	}
	var known bool
	var row state.Session
	all.term.View(func(v *state.View) { row, known = v.Session(t.sid) })
	if known && row.Client != t.client {
		return nil, nil, lcfs.Errorf(op, lcfs.Unauthenticated, "the session is that of another member")
	}
	if known || servedBefore(h) {
		// this master may have slept while another one began the session, or ended it
		if err := all.term.Node.Verify(t.ctx); err != nil {
			return nil, nil, err
		}
	}
	cid := all.term.CID
	w := &wire.Welcome{Term: all.term.Number, Cid: cid[:], Masters: all.term.Masters(),
		Replicas: uint32(all.term.Cluster().Settings.Replicas), Members: true}
	_, refused := t.checkKeyring(w)
	if refused != nil && known {
		all.End(t.sid, removedKey)
		if known = false; t.memberKey != nil && !sharedMachines(all)[t.client] {
			all.cfg.ShutOut(t.client)
		}
	}
	if !known && servedBefore(h) {
		// begun after the backup that the masters come from, or long gone; what the mount
		// knows under its leases is void
		return nil, nil, lcfs.Errorf(op, lcfs.Fenced, "the masters do not know the session any more")
	}
	if refused != nil {
		return w, nil, refused
	}
	held, err := readLocks(t.sid, h.Locks)
	if err != nil {
		return nil, nil, err
	}
	for _, sid := range h.Dead[:min(len(h.Dead), maxDead)] {
		t.endDead(sid)
	}
	claim := h.Lease
	if !known {
		claim = 0
		if err := t.begin(h); err != nil {
			return nil, nil, err
		}
	}
	t.readOnly = t.readOnly || !t.mayWrite()
	if err = t.register(h, claim, held, w); err != nil {
		return nil, nil, err
	}
	k, err := t.checkKeyring(w) // from now on endRemoved finds this mount; it may have looked before
	if err != nil {
		all.End(t.sid, removedKey)
		return w, nil, err
	}
	t.noteVisit()
	w.Now = time.Now().UnixNano()
	return w, k, nil
}

// servedBefore reports whether a session has been served before: it has answers, or something that
// only masters give. What is open is of no account, as that outlives sessions.
func servedBefore(h *wire.Hello) bool {
	return h.Acked > 0 || h.Lease != 0 || len(h.Read)+len(h.Write)+len(h.Locks) > 0
}

// register makes t the stream of its session, which has what h and held say. claim is the lease on
// the volume that it says it holds; the welcome tells whether that is so, and what else is over.
func (t *mountStream) register(h *wire.Hello, claim uint64, held []locks.Lock, w *wire.Welcome) error {
	const op = "open session"
	all := t.all
	open, fits, late, noted := all.withDirs(h.Open), true, false, false
	all.update(func(table *sessions.Table) {
		// a mount that has gone meanwhile may have said another hello since, and that counts
		gone := t.ctx.Err() != nil && table.State(time.Now(), t.sid) != ""
		if late = gone || table.Overdue(time.Now(), t.sid); late {
			return
		}
		if before := all.byID[t.sid]; before != nil {
			before.cancel()
		}
		all.byID[t.sid] = t
		w.Lease = table.Hello(time.Now(), t.sid, claim)
		w.Slept, noted = table.Wake(t.sid, h.Forgets)
		if h.Leases {
			fits = table.Claim(time.Now(), t.sid, readLeases(h, w.Slept))
		}
		all.opens.Replace(t.sid, open)
		all.tellLocks(all.locks.Replace(t.sid, held))
	})
	if late {
		return lcfs.Errorf(op, lcfs.Unavailable,
			"the mount keeps leases from others for too long: its session is about to end")
	}
	if noted {
		if err := all.noteAwake(t.sid); err != nil {
			all.disconnected(t)
			return err
		}
	}
	known := false
	all.term.View(func(v *state.View) { _, known = v.Session(t.sid) })
	if !known { // it was ended while it said hello
		all.ForgetSession(t.sid)
		return lcfs.Errorf(op, lcfs.Fenced, "the session has just ended")
	}
	if !fits {
		all.End(t.sid, "it says that it has leases which others have")
		return lcfs.Errorf(op, lcfs.Fenced, "the mount says that it has leases which others have")
	}
	return nil
}

// begin enters a new session in the log.
func (t *mountStream) begin(h *wire.Hello) error {
	own := state.Session{SID: t.sid, Client: t.client, Host: state.Text(h.Host), MountPoint: state.Text(h.Mount),
		Began: time.Now().UnixNano()}
	_, err := t.term.Propose(&state.BeginSession{Session: own})
	if err != nil && lcfs.KindOf(err) != lcfs.Exist {
		return err
	}
	t.all.began(own)
	return nil
}

// endDead ends a session whose process has died, as another mount of the same member can tell.
func (t *mountStream) endDead(sid []byte) {
	var old state.Session
	var known bool
	if len(sid) == len(t.sid) {
		t.term.View(func(v *state.View) { old, known = v.Session(lcfs.SessionID(sid)) })
	}
	if known && old.Client == t.client && old.SID != t.sid {
		t.all.End(old.SID, "its process has died")
	}
}
