package keys

import (
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"slices"
	"time"

	"filippo.io/age"

	"lcfs/pkg/lcfs"
)

// EncryptBackup returns a writer that encrypts a backup for the volume's creator, the identity with
// the root key. It writes an age file to w, which is complete only after Close. w stays open.
func (k *Keyring) EncryptBackup(w io.Writer) (io.WriteCloser, error) {
	const op = "encrypt backup"
	if len(k.slots) == 0 {
		return nil, lcfs.Errorf(op, lcfs.Corrupt, "the keyring has no slot")
	}
	//lint:ignore SA1019 the stored keys are X25519
	r, err := age.ParseX25519Recipient(k.slots[0].Recipient) // slot 0 is the creator's
	if err != nil {
		return nil, lcfs.E(op, lcfs.Corrupt, err)
	}
	out, err := age.Encrypt(w, r)
	if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	return out, nil
}

// DecryptBackup decrypts a backup from EncryptBackup. Kinds: NotPermitted if id has no root key,
// Unauthenticated if the backup is not for id, Corrupt if r has no backup. Reading fails where
// bytes were changed.
func DecryptBackup(id *Identity, r io.Reader) (io.Reader, error) {
	const op = "decrypt backup"
	in, err := age.Decrypt(r, id.slot)
	var unread *fs.PathError
	switch foreign := errors.As(err, new(*age.NoIdentityMatchError)); {
	case errors.As(err, &unread):
		return nil, lcfs.E(op, ioKind(unread), unread.Err)
	case err != nil && !foreign:
		return nil, lcfs.Errorf(op, lcfs.Corrupt, "this is no backup of masters, or its beginning is damaged")
	case id.root == nil:
		return nil, lcfs.Errorf(op, lcfs.NotPermitted, "this identity does not hold the volume's root key")
	case foreign:
		return nil, lcfs.E(op, lcfs.Unauthenticated, err)
	}
	return in, nil
}

// Restored returns the keyring for a cluster whose masters were restored from a backup. The keyring
// has a later generation, so mounts accept it even if they have seen later serials. The generation
// is the time in seconds, because the same backup may be restored again after mounts have seen the
// first restore. Kind NotPermitted without the volume's root key.
func (k *Keyring) Restored(root *Identity) (*Keyring, error) { return k.RestoredAfter(nil, root) }

// RestoredAfter is Restored for a caller that has seen a later keyring than the backup's; seen may
// be nil. The result has the slots and keys of seen, so a member who was removed since stays out.
// The restored data keeps the keys with which it was sealed. No rule for compression stays on:
// another holder of the root key may have turned it off since, unknown to both keyrings.
func (k *Keyring) RestoredAfter(seen *Keyring, root *Identity) (*Keyring, error) {
	if !k.isRoot(root) {
		return nil, k.notRootError("restore keyring")
	}
	next := *k
	switch {
	case seen == nil || seen.vid != k.vid || !k.isOlderThan(seen):
	case seen.hasKeysOf(k):
		next, next.domains = *seen, slices.Clone(seen.domains)
		next.domains[0].oldest = min(k.domains[0].oldest, seen.domains[0].oldest)
	default: // seen descends from another backup, and lacks keys of this one
		own, err := k.deriveNext("restore keyring", root, func(next *Keyring, set keySet) error {
			next.slots, next.generation = seen.Slots(), seen.generation
			return next.beginEpoch(set)
		})
		if err != nil {
			return nil, err
		}
		next = *own
	}
	if next.compression = k.compression; seen != nil && seen.vid == k.vid {
		next.compression = k.compression.merge(seen.compression)
	}
	next.compression.rules = slices.DeleteFunc(next.CompressionRules(), func(r CompressionRule) bool { return r.On })
	next.generation = max(next.generation+1, uint64(time.Now().Unix()))
	next.serial = max(next.serial, k.serial) + 1
	next.previous = sha256.Sum256(next.raw)
	next.sign(root.root)
	return &next, nil
}

// hasKeysOf reports whether k has the keys of an older keyring, and maybe later ones.
func (k *Keyring) hasKeysOf(old *Keyring) bool {
	newest := old.domains[0].epochs[len(old.domains[0].epochs)-1].commitment
	return slices.ContainsFunc(k.domains[0].epochs, func(e epoch) bool { return e.commitment == newest })
}
