package keys

import "lcfs/pkg/lcfs"

// OpenPassphrase returns the identity of the slot that the passphrase opens. Kind Unauthenticated
// if there is no such slot. No command makes such a slot, but a stored keyring may have one.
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
