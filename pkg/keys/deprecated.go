package keys

import (
	"crypto/ed25519"

	"lcfs/pkg/lcfs"
)

// AddPassphrase returns the next keyring, with a slot that a passphrase opens (OpenPassphrase). It
// takes about a second on purpose. Every holder of the keyring, including the masters, can try
// passphrases, so the passphrase must be long.
//
// Deprecated: use Recovery, whose copy of an identity the masters never see.
func (k *Keyring) AddPassphrase(root *Identity, label, passphrase string) (*Keyring, error) {
	id, err := NewIdentity()
	if err != nil {
		return nil, err
	}
	id.Volume = k.vid
	locked, err := encryptIdentity(id, passphrase, workFactor)
	if err != nil {
		return nil, err
	}
	return k.withSlot(root, Slot{Label: label, Rights: RightRead | RightWrite, Recipient: id.Recipient(),
		member: [32]byte(id.member.Public().(ed25519.PublicKey)), locked: locked})
}

// OpenPassphrase returns the identity of the slot that the passphrase opens. Kind Unauthenticated
// if there is no such slot.
//
// Deprecated: use Restore with a copy from Recovery.
func (k *Keyring) OpenPassphrase(passphrase string) (*Identity, error) {
	for _, s := range k.slots {
		if !s.Passphrase() {
			continue
		}
		if id, err := decryptIdentity(s.locked, passphrase); err == nil && id.Recipient() == s.Recipient {
			return id, nil
		}
	}
	return nil, lcfs.Errorf("open passphrase slot", lcfs.Unauthenticated, "the passphrase opens no slot of volume %s",
		k.vid)
}
