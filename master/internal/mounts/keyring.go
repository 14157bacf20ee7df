package mounts

import (
	"bytes"
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// The keyring lists the members that may open the volume. Masters cannot decrypt it, but they can
// verify that a session belongs to a member, and they serve no other session.

// readKeyring loads the keyring from the state.
func (all *Mounts) readKeyring() error {
	var row state.Keyring
	var formatted bool
	all.view(func(v *state.View) { row, formatted = v.Keyring() })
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

// applyNewKeyring sends a new keyring to the mounts, and ends the sessions of removed members.
func (all *Mounts) applyNewKeyring() {
	all.ringing.Lock()
	err := all.readKeyring() // the latest, if it has changed several times
	all.ringing.Unlock()
	if err != nil {
		all.log.Error("the keyring makes no sense", "err", err)
		return
	}
	all.term.Go(func() {
		all.evictRemovedMembers()
		for _, t := range all.connectedStreams() {
			all.term.Go(t.sendNewKeyring) // any mount may be slow
		}
		all.nameMachines()
	})
}

// hasExpiryBetween reports whether a slot expires between two times.
func (all *Mounts) hasExpiryBetween(since, now time.Time) bool {
	k := all.ring.Load()
	return k != nil && len(k.ListExpired(since, now)) > 0
}

// isOutForGood reports whether a member is removed, or has expired by more than the leader's clock
// alone. Only then is its machine shut out, which no correction of the clock takes back.
func (all *Mounts) isOutForGood(k *keys.Keyring, key [32]byte) bool {
	return checkMember(k, key, all.term.ConfirmedNow()) != nil
}

// evictRemovedMembers ends the sessions of members whose slot is removed or has expired. It also
// makes the cluster refuse their machines, whose certificates allow more than mounting.
func (all *Mounts) evictRemovedMembers() {
	k := all.ring.Load()
	if k == nil {
		return
	}
	all.mu.Lock()
	var out []*mountStream
	for _, t := range all.byID {
		if checkMember(k, t.memberKey, all.term.Now()) != nil {
			out = append(out, t)
		}
	}
	all.mu.Unlock()
	for _, t := range out {
		if all.isOutForGood(k, t.memberKey) && !all.listSharedMachines()[t.client] {
			all.cfg.ShutOut(t.client)
		}
		all.End(t.sid, removedKey)
	}
	all.shutOutAbsentRemovedMembers()
}

// checkMember returns an error unless the mount may have a session. key is the member key that the
// mount has proven to hold.
func checkMember(k *keys.Keyring, key [32]byte, now time.Time) error {
	const op = "open session"
	if k == nil {
		return nil // no volume yet: its creator becomes the first member
	}
	switch s, ok := k.Member(key); {
	case !ok:
		return lcfs.Errorf(op, lcfs.Unauthenticated, "this machine's key does not open the volume")
	case s.HasExpired(now):
		return lcfs.Errorf(op, lcfs.Unauthenticated, "this machine's key expired at %s UTC",
			s.Until.UTC().Format(time.DateTime)).WithRemedy("ask the volume's owner for a new invitation")
	}
	return nil
}

// RefusingKeyring returns the sorted places of the mounts that have seen a later keyring than the
// masters'.
func (all *Mounts) RefusingKeyring() (places []string) {
	for _, t := range all.connectedStreams() {
		if t.told.Load().GetOldKeyring() {
			places = append(places, t.place)
		}
	}
	slices.Sort(places)
	return places
}

// rights caches a member's permissions under one keyring.
type rights struct {
	in    *keys.Keyring
	write bool
}

// mayWrite reports whether the member may change the volume.
func (t *mountStream) mayWrite() bool {
	k := t.all.ring.Load()
	if k == nil {
		return true
	}
	r := t.rights.Load()
	if r == nil || r.in != k {
		s, _ := k.Member(t.memberKey)
		r = &rights{in: k, write: !s.OnlyReads()}
		t.rights.Store(r)
	}
	return r.write
}

// projectRight returns the member's right over projects; see keys.Keyring.ProjectRight.
func (t *mountStream) projectRight() uint8 {
	k := t.all.ring.Load()
	if k == nil {
		return 0
	}
	return k.ProjectRight(t.memberKey)
}

// checkKeyring puts the current keyring into a welcome, and checks that it admits the mount.
func (t *mountStream) checkKeyring(w *wire.Welcome) (*keys.Keyring, error) {
	k := t.all.ring.Load()
	if k != nil {
		w.Keyring = k.Bytes()
	}
	return k, checkMember(k, t.memberKey, t.term.Now())
}

// sendNewKeyring sends the current keyring if the mount lacks it. It does nothing before the
// welcome.
func (t *mountStream) sendNewKeyring() {
	if k := t.knows.Load(); k == nil || k == t.all.ring.Load() {
		return
	}
	t.telling.Lock()
	defer t.telling.Unlock()
	if k := t.all.ring.Load(); k != t.knows.Load() {
		t.out.put(&wire.Down{Body: &wire.Down_Welcome{Welcome: &wire.Welcome{Masters: t.term.Masters(),
			Keyring: k.Bytes()}}})
		t.noteKeyring(k)
	}
}

// sendAfterKeyring sends rows to the mount. They may be sealed with a new key, so the keyring goes
// first.
func (t *mountStream) sendAfterKeyring(d *wire.Down) {
	t.sendNewKeyring()
	t.out.put(d)
}

// noteKeyring records which keyring the mount has.
func (t *mountStream) noteKeyring(k *keys.Keyring) {
	t.since.Store(time.Now().UnixNano())
	t.knows.Store(k)
}

// lag is the time that may pass between a mount sealing with its previous key and sending the
// result.
const lag = time.Second

// mayUseOldKeyring reports whether the mount may still send data that it sealed before it got the
// current keyring.
func (t *mountStream) mayUseOldKeyring() bool {
	if t.knows.Load() != t.all.ring.Load() {
		return true
	}
	since, said, heard := t.since.Load()+int64(lag), t.told.Load(), t.heard.Load()
	if t.resting { // it has nothing to send, and a new keyring ends its stream
		return heard < t.since.Load()
	}
	return heard < since || said.GetPending() > 0 && heard-int64(said.GetOldest())*int64(time.Millisecond) < since
}

// checkNewKeyring checks that a new keyring may replace the current one, and returns the command
// for it. The state cannot do this check: old and new masters alike compare only the row's serial.
// That suffices, because each command raises it by one: if another keyring was faster, the state
// refuses this one. A command that is repeated because its answer was lost gets the first answer.
//
// After the masters have gone back, a mount brings a keyring that skips serials. It sends that
// keyring once for each of them, so that the row has the keyring's serial.
func (t *mountStream) checkNewKeyring(seq uint64, b []byte) (*state.PutKeyring, error) {
	next, err := keys.ParseKeyring(b)
	if err != nil {
		return nil, err
	}
	var row state.Keyring
	var present *keys.Keyring
	var formatted, repeated bool
	t.all.view(func(v *state.View) {
		row, formatted = v.Keyring()
		repeated = v.HasResult(t.sid, seq)
	})
	if formatted {
		if present, err = keys.ParseKeyring(row.Data); err != nil {
			return nil, err
		}
	}
	catchesUp := formatted && (next.Overtakes(present) || t.mayPublish(next, present) ||
		bytes.Equal(b, row.Data) && row.Serial < next.Serial())
	if err := next.Succeeds(present); err != nil && !repeated && !catchesUp {
		t.all.log.Warn("keyring refused", "member", t.client, "err", err)
		return nil, err
	}
	return &state.PutKeyring{Keyring: state.Keyring{Serial: row.Serial + 1, Data: b}}, nil
}

// mayPublish reports whether next begins a new generation of the present keyring, and comes from
// the volume's creator. The signature alone is not enough: any member could bring the keyring of a
// trial restore, and so undo a removal.
func (t *mountStream) mayPublish(next, present *keys.Keyring) bool {
	if next.Generation() <= present.Generation() || next.Serial() <= present.Serial() {
		return false
	}
	own, isMember := present.Member(t.memberKey)
	return isMember && own.ID == present.Slots()[0].ID && next.Verify(present.VID(), 0, 0) == nil
}
