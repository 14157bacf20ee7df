package access

import (
	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// nameVolume returns the name of a volume. The first one has none.
func nameVolume(v *state.View, n lcfs.VolumeNumber) string {
	row, _ := v.Volume(n)
	return row.Name
}

func hasVolume(self *local.Master, n lcfs.VolumeNumber) (yes bool) {
	self.State.View(func(v *state.View) { yes = v.HasVolume(n) })
	return yes
}

// refuseSuspended refuses a new member of a suspended volume. Kind Busy.
func (i *Issuer) refuseSuspended(op string, n lcfs.VolumeNumber) (err error) {
	i.Term.View(func(v *state.View) { err = v.RefuseSuspended(op, lcfs.Busy, n) })
	return err
}

// checkVolumeOf refuses a name that a machine has from another volume than the token's.
func (a *admission) checkVolumeOf(name string) error {
	if lcfs.VolumeOfClient(name) == a.Volume {
		return nil
	}
	return lcfs.Errorf("enrol", lcfs.Unauthenticated, "this machine has joined another volume than the token's, as %s",
		name).WithRemedy("check --volume, or get a token for that volume")
}

// checkVolume refuses a client whose volume is gone. A follower's word is final, too, unless the
// volume may be newer than its state.
func (g *Gate) checkVolume(client string) error {
	const op = "identify peer"
	n := lcfs.VolumeOfClient(client)
	if n == lcfs.FirstVolume {
		return nil
	}
	var exists, isFuture bool
	g.self.State.View(func(v *state.View) { exists, isFuture = v.HasVolume(n), v.IsFutureVolume(n) })
	switch {
	case exists:
		return nil
	case isFuture && !g.leads():
		return lcfs.Errorf(op, lcfs.Unavailable, "%s has yet to hear of the volume", g.self.ID).
			WithRemedy("try again in a moment, or ask another master")
	}
	return lcfs.Errorf(op, lcfs.Unauthenticated, "the volume is destroyed, or the masters have gone back to before it").
		WithRemedy("ask the cluster's operator")
}

// DestroyVolume marks a further volume as destroyed. The options of its tokens and seats go first,
// so that a leader that dies in between leaves none behind.
func (i *Issuer) DestroyVolume(n lcfs.VolumeNumber) error {
	i.enrolling.Lock()
	defer i.enrolling.Unlock()
	_, err := i.expireTokensLocked(func(_ *state.View, t state.Token) bool { return t.Volume == n })
	if err == nil {
		err = i.forgetUsesOfExpiredTokens()
	}
	if err == nil {
		_, err = i.Term.Propose(&state.DestroyVolume{Number: n})
	}
	return err
}
