package mounts

import (
	"lcfs/master/internal/access"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/wire"
)

// recordMember records in the log that the mount's machine has a key, and where its member has
// mounted. If that fails, the next hello tries again.
func (t *mountStream) recordMember(k *keys.Keyring) {
	if err := access.RecordKey(t.term, k, t.client, t.memberKey); err != nil {
		t.all.log.Debug("a machine's key is not noted", "member", t.client, "err", err)
	}
	if k != nil {
		t.recordLastMount()
	}
}

// recordLastMount records in the log where a member has mounted the volume. The record shows people
// whose a keyring slot is, and lets the leader find the sessions of a member that is removed while
// it is away.
func (t *mountStream) recordLastMount() {
	var own state.Session
	var last state.LastMount
	t.all.view(func(v *state.View) { own, _ = v.Session(t.sid); last, _ = v.LastMount(t.memberKey) })
	if last.At >= own.Began {
		// already recorded: the session is not new
		return
	}
	v := &state.LastMount{MemberKey: t.memberKey, Client: t.client, Host: own.Host, MountPoint: own.MountPoint,
		At: own.Began}
	t.term.Go(func() {
		if _, err := t.term.Propose(v); err != nil {
			t.all.log.Debug("a visit is not noted", "member", t.client, "err", err)
		}
	})
}

// listSharedMachines returns the machines that current members of the keyring use. Call it
// after isOutForGood: in an earlier list, a member may still vouch for its own machine.
func (all *Mounts) listSharedMachines() map[string]bool {
	k := all.ring.Load()
	var lastMounts []state.LastMount
	all.view(func(v *state.View) { lastMounts = v.LastMounts() })
	machines := map[string]bool{}
	for _, v := range lastMounts {
		if !all.isOutForGood(k, v.MemberKey) {
			machines[v.Client] = true
		}
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, t := range all.byID {
		if !all.isOutForGood(k, t.memberKey) {
			machines[t.client] = true
		}
	}
	return machines
}

// shutOutAbsentRemovedMembers ends the sessions, and shuts out the machines, of removed members
// that are not connected. It spares the machines that current members use too, because the
// sessions may be theirs.
func (all *Mounts) shutOutAbsentRemovedMembers() {
	var lastMounts []state.LastMount
	var known []state.Session
	all.view(func(v *state.View) { lastMounts, known = v.LastMounts(), v.Sessions() })
	k := all.ring.Load() // after the rows: an earlier keyring may lack their newest member
	for _, v := range lastMounts {
		if !all.isOutForGood(k, v.MemberKey) {
			continue
		}
		shared := all.listSharedMachines()
		for _, s := range known {
			if shared[s.Client] {
				continue
			}
			all.mu.Lock()
			connected := all.byID[s.SID] != nil
			all.mu.Unlock()
			if s.Client == v.Client && !connected {
				all.End(s.SID, removedKey)
			}
		}
		if !shared[v.Client] && !all.cfg.ShutOut(v.Client) {
			continue // the next leader tries again
		}
		if _, err := all.term.Propose(&state.LastMount{MemberKey: v.MemberKey, Client: v.Client}); err != nil {
			all.log.Warn("a visit is not forgotten", "member", v.Client, "err", err)
		}
	}
}

// listMembers lists where the volume is mounted now, and where each absent member mounted it last.
func (all *Mounts) listMembers() *wire.MembersReply {
	r := &wire.MembersReply{}
	var lastMounts []state.LastMount
	var known []state.Session
	all.view(func(v *state.View) { lastMounts, known = v.LastMounts(), v.Sessions() })
	present := map[[32]byte]bool{}
	for _, s := range known {
		all.mu.Lock()
		t := all.byID[s.SID]
		all.mu.Unlock()
		if t == nil || t.mayUseOldKeyring() {
			r.Behind++
		}
		if t != nil {
			present[t.memberKey] = true
			r.Places = append(r.Places,
				&wire.Place{Member: t.memberKey[:], Host: s.Host, Mount: s.MountPoint, At: s.Began, Now: true})
		}
	}
	for _, v := range lastMounts {
		if !present[v.MemberKey] {
			r.Places = append(r.Places, &wire.Place{Member: v.MemberKey[:], Host: v.Host, Mount: v.MountPoint,
				At: v.At})
		}
	}
	return r
}
