package mounts

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// The keyring says who may open the volume. Masters cannot open it, but they see whether a session
// is that of somebody in it, and serve no other. Mounts of the first release do not say whose they
// are: they are served until the volume's key has been changed once.

// readKeyring takes over the keyring from the state.
func (all *Mounts) readKeyring() error {
	var row state.Keyring
	var formatted bool
	all.term.View(func(v *state.View) { row, formatted = v.Keyring() })
	if !formatted {
		return nil
	}
	k, err := keys.ParseKeyring(row.Data)
	if err != nil {
		return err
	}
	all.ring.Store(k)
	return nil
}

// keyringChanged has mounts hear of a new keyring, and ends the sessions of those who are no longer
// in it.
func (all *Mounts) keyringChanged() {
	all.ringing.Lock()
	err := all.readKeyring() // the latest, should there be several
	all.ringing.Unlock()
	if err != nil {
		all.log.Error("the keyring makes no sense", "err", err)
		return
	}
	all.term.Go(func() {
		all.endRemoved()
		for _, t := range all.connected() {
			all.term.Go(t.tellKeyring) // each may be slow
		}
	})
}

// endRemoved ends the sessions of those who are not in the keyring, and has the cluster refuse
// their machines, whose certificates are good for more than mounts.
func (all *Mounts) endRemoved() {
	k := all.ring.Load()
	if k == nil {
		return
	}
	all.mu.Lock()
	var out []*mountStream
	for _, t := range all.byID {
		if checkMember(k, t.memberKey) != nil {
			out = append(out, t)
		}
	}
	all.mu.Unlock()
	shared := sharedMachines(all)
	for _, t := range out {
		if t.memberKey != nil && !shared[t.client] {
			all.cfg.ShutOut(t.client)
		}
		all.End(t.sid, removedKey)
	}
	all.endAway(shared)
}

// checkMember decides who may have a session. key is the member key that he has proven to hold, or
// nil.
func checkMember(k *keys.Keyring, key *[32]byte) error {
	const op = "open session"
	if k == nil {
		return nil // whoever makes the volume is first in its keyring
	}
	if key == nil {
		if k.Closed() {
			return lcfs.Errorf(op, lcfs.VersionMismatch,
				"the key of this volume has been changed, after which mounts have to show that they hold one: install this release of lcfs")
		}
		return nil
	}
	if _, ok := k.Member(*key); !ok {
		return lcfs.Errorf(op, lcfs.Unauthenticated, "this machine's key does not open the volume")
	}
	return nil
}

// rights are what a keyring lets a member do.
type rights struct {
	in    *keys.Keyring
	write bool
}

// mayWrite reports whether the member may change the volume.
func (t *mountStream) mayWrite() bool {
	k := t.all.ring.Load()
	if k == nil || t.memberKey == nil {
		return true
	}
	r := t.rights.Load()
	if r == nil || r.in != k {
		s, _ := k.Member(*t.memberKey)
		r = &rights{in: k, write: !s.OnlyReads()}
		t.rights.Store(r)
	}
	return r.write
}

// identify notes whose session this is, if the mount says so.
func (t *mountStream) identify(h *wire.Hello) error {
	if len(h.Member) == 0 {
		return nil
	}
	claim := keys.Claim{CID: t.term.CID, Session: t.sid, Machine: t.client}
	if !claim.SignedBy(h.Member, h.Proof) {
		return lcfs.Errorf("open session", lcfs.Unauthenticated, "the signature for its key is wrong")
	}
	key := [32]byte(h.Member)
	t.memberKey = &key
	return nil
}

// checkKeyring puts the present keyring into a welcome, and decides whether the mount is served
// under it.
func (t *mountStream) checkKeyring(w *wire.Welcome) (*keys.Keyring, error) {
	k := t.all.ring.Load()
	if k != nil {
		w.Keyring = k.Bytes()
	}
	return k, checkMember(k, t.memberKey)
}

// tellKeyring has a mount know the present keyring. It does nothing before the mount was greeted,
// nor for one of the first release, which would not listen.
func (t *mountStream) tellKeyring() {
	if k := t.knows.Load(); k == nil || k == t.all.ring.Load() || t.memberKey == nil {
		return
	}
	t.telling.Lock()
	defer t.telling.Unlock()
	if k := t.all.ring.Load(); k != t.knows.Load() {
		t.out.put(&wire.Down{Body: &wire.Down_Welcome{Welcome: &wire.Welcome{Masters: t.term.Masters(),
			Keyring: k.Bytes()}}})
		t.know(k)
	}
}

// reply sends what was read. It may be sealed with a new key, which the mount has to know first.
func (t *mountStream) reply(d *wire.Down) {
	t.tellKeyring()
	t.out.put(d)
}

// know notes which keyring the mount has.
func (t *mountStream) know(k *keys.Keyring) {
	t.since.Store(time.Now().UnixNano())
	t.knows.Store(k)
}

// for what a mount seals with the key that it had a moment ago until it sends it
const lag = time.Second

// behind reports whether the mount may still send what it has sealed before it knew the present
// keyring.
func (t *mountStream) behind() bool {
	if t.knows.Load() != t.all.ring.Load() {
		return true
	}
	since, said, heard := t.since.Load()+int64(lag), t.told.Load(), t.heard.Load()
	return heard < since || said.GetPending() > 0 && heard-int64(said.GetOldest())*int64(time.Millisecond) < since
}

// keyring checks that a keyring may replace the present one, for which the state has no means:
// when the command is applied only its serial is compared, by old masters and new ones. That is
// enough for what was checked here, as no two keyrings that took effect have the same serial:
// if another one was faster, this one is refused. A command that is repeated because its answer
// was lost gets that answer.
func (t *mountStream) keyring(seq uint64, b []byte) (*state.PutKeyring, error) {
	next, err := keys.ParseKeyring(b)
	if err != nil {
		return nil, err
	}
	var row state.Keyring
	var present *keys.Keyring
	var formatted, repeated, understood bool
	t.term.View(func(v *state.View) {
		row, formatted = v.Keyring()
		repeated, understood = v.Answered(t.sid, seq), v.SupportsCommand(&state.LastMount{})
	})
	if formatted {
		if present, err = keys.ParseKeyring(row.Data); err != nil {
			return nil, err
		}
	}
	if err := next.Succeeds(present); err != nil && !repeated {
		t.all.log.Warn("keyring refused", "member", t.client, "err", err)
		return nil, err
	}
	if next.Closed() && !understood && !repeated {
		// for the next time: it asks the others
		t.term.Go(func() { t.all.cfg.Understood(&state.LastMount{}) })
		return nil, lcfs.Errorf("replace keyring", lcfs.Unsupported,
			"a master is of an older release, or has not answered since this one leads: it could lead, and would serve those who were taken out")
	}
	return &state.PutKeyring{Keyring: state.Keyring{Serial: next.Serial(), Data: b}}, nil
}
