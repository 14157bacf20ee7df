package fs

import (
	"context"
	"slices"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// expireEvery is the pause between two looks for expired slots. A timer for the next expiry would
// stand still while the machine sleeps.
const expireEvery = 2 * time.Second

// AdmitUntil adds a member whose key expires, or changes the time of a member; see
// keys.Keyring.AdmitUntil. From that time on the masters refuse the member, and the next writing
// mount with the root key removes it as Rotate does.
func (v *Volume) AdmitUntil(ctx context.Context, until time.Time, rights uint8, label, recipient, member string) error {
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		return k.AdmitUntil(v.cfg.Keys, until, rights, label, recipient, member)
	})
}

// removeExpiredSlots removes each member whose time is over, until ctx ends. A removal cannot be
// taken back, so both this machine's clock and the masters' confirmed time must say so.
func (v *Volume) removeExpiredSlots(ctx context.Context) {
	if !v.cfg.Keys.HasRoot() || v.cfg.ReadOnly {
		return
	}
	tick := wait.LoopsOf(ctx).NewTicker(expireEvery)
	defer tick.Stop()
	for {
		if err := v.rotateForExpiredSlots(ctx); err != nil && ctx.Err() == nil {
			v.cfg.Log.Warn("an expired key is not removed yet", "err", err)
			_ = wait.Sleep(ctx, time.Minute) // the select notices the end
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// rotateForExpiredSlots removes the members whose time is over now, if there are any.
func (v *Volume) rotateForExpiredSlots(ctx context.Context) error {
	own, confirmed := time.Now(), v.session.ConfirmedTime()
	listExpired := func(k *keys.Keyring) []uint64 {
		return k.ListExpired(time.Time{}, slices.MinFunc([]time.Time{own, confirmed}, time.Time.Compare))
	}
	switch k := v.Keyring(); {
	case v.old.Load() != nil:
		return nil
	case len(listExpired(k)) > 0:
	case v.loops.HasRestedWithin(expireEvery): // the confirmed time is old
		if len(k.ListExpired(confirmed, own)) > 0 && v.session.IsConnected() {
			v.loops.Wake()
		}
		return nil
	case confirmed.Unix() > 0 && len(k.ListExpired(confirmed, own.Add(-time.Minute))) > 0:
		return lcfs.Errorf("remove expired keys", lcfs.Unavailable, "the masters confirm only the time %s",
			confirmed.Format(time.DateTime)).WithRemedy("correct the clocks, or run 'lcfs key remove LABEL'")
	default:
		return nil
	}
	err := v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		expired := listExpired(k)
		if len(expired) == 0 {
			return nil, lcfs.NotFound
		}
		return k.Rotate(v.cfg.Keys, expired...)
	})
	if lcfs.KindOf(err) == lcfs.NotFound { // another mount was faster
		return nil
	}
	return err
}
