package fs

import (
	"context"
	"errors"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// Masters that go back to an earlier state forget changes of the keyring, too. A mount that has
// seen these changes never takes the old keyring. It offers the masters its own if that is safe
// (keys.Keyring.InPlaceOf). Until the masters have a keyring that the mount trusts, the mount's
// keep-alives say so, for `lcfs status`.

// offerEvery is the pause after an offer has failed.
const offerEvery = 10 * time.Second

// oldKeyring describes a keyring of the masters that this mount refuses.
type oldKeyring struct {
	serial uint64
	offer  *keys.Keyring // to replace it; nil: this mount has none
}

// offerKeyrings calls offerKeyring whenever the masters have gone back, until ctx ends.
func (v *Volume) offerKeyrings(ctx context.Context) {
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.wentBack:
		case <-again:
		}
		again = nil
		if err := v.offerKeyring(ctx); err != nil && ctx.Err() == nil {
			v.cfg.Log.Error("the masters do not take the newer keyring", "err", err)
			again = time.After(offerEvery)
		}
	}
}

// offerKeyring replaces the masters' keyring, if it is too old and this mount has an offer.
func (v *Volume) offerKeyring(ctx context.Context) error {
	old := v.old.Load()
	if old == nil || old.offer == nil {
		return nil
	}
	// each command raises the serial of the masters' row by one
	for range old.offer.Serial() - old.serial {
		err := v.putKeyring(ctx, old.offer.Bytes())
		switch {
		case err == nil:
		case v.old.Load() == nil: // another mount was faster
			return nil
		case lcfs.KindOf(err) == lcfs.Conflict:
			return errors.Join(ErrOldKeyring, err)
		default:
			return err
		}
	}
	return nil
}
