package fs

import (
	"context"
	"errors"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// ErrMade is in the error of Format if the keys already belong to a volume, even if the masters
// report none.
var ErrMade = lcfs.Errorf("format", lcfs.Exist, "this machine has the key of a volume already")

var errHasVolume = lcfs.Errorf("format", lcfs.Exist, "the cluster has a volume")

// Format creates the volume of a cluster that has none: keys, keyring and root directory. It
// generates the volume's root key in cfg.Keys and calls save twice. The first call comes before the
// keyring leaves this machine, so that no volume exists whose key is lost. The second call comes
// when the volume is complete, with Keys.Volume set. Until then, an interrupted Format can be
// repeated with the same keys. Kind Exist: the cluster has a volume, or the keys belong to one
// (ErrMade).
func Format(ctx context.Context, cfg Config, save func(*keys.Identity) error) error {
	if err := cfg.check(); err != nil {
		return err
	}
	if cfg.Keys.Volume != (lcfs.VolumeID{}) {
		return ErrMade
	}
	v, err := connectVolume(ctx, cfg)
	if errors.Is(err, ErrNoSlot) {
		return errHasVolume
	}
	if err != nil {
		return err
	}
	return errors.Join(v.format(ctx, save), v.shutDown(ctx))
}

func (v *Volume) format(ctx context.Context, save func(*keys.Identity) error) (err error) {
	ring, id := v.session.Welcome().Keyring, v.cfg.Keys
	if len(ring) > 0 && !id.HasRoot() {
		return errHasVolume
	}
	k, err := keys.Format(id, keys.DefaultParams())
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			id.Volume = lcfs.VolumeID{}
		}
	}()
	if len(ring) == 0 {
		unfinished := *id
		unfinished.Volume = lcfs.VolumeID{}
		if err := save(&unfinished); err != nil {
			return err
		}
		ring = k.Bytes()
		if err := v.putKeyring(ctx, ring); err != nil {
			return err
		}
	}
	v.Rekeyed(ring)
	if err := v.unlock(v.createParts); err != nil {
		return err
	}
	if err = v.start(ctx); lcfs.KindOf(err) == lcfs.NotFound {
		err = v.makeRoot(ctx)
	}
	if err != nil {
		return err
	}
	return save(id)
}

func (v *Volume) makeRoot(ctx context.Context) error {
	return v.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
		now, who := v.db.Now(), v.cfg.mountingUser()
		tx.NewRoot(meta.Inode{Mode: meta.TypeDir | 0o755, UID: who.UID, GID: who.GID,
			Atime: now, Mtime: now, Ctime: now, Btime: now})
		return nil
	})
}

func (v *Volume) putKeyring(ctx context.Context, ring []byte) error {
	_,
		err := v.session.Do(ctx,
		&wire.Command{Body: &wire.Command_PutKeyring{PutKeyring: &wire.PutKeyring{Keyring: ring}}})
	return err
}
