package keys

import (
	"crypto/ed25519"
	"testing"

	"lcfs/pkg/lcfs"
)

// addPassphrase makes a slot as programs could up to 0.6.
func (k *Keyring) addPassphrase(root *Identity, label, passphrase string) (*Keyring, error) {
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

// TestPassphrase adds a slot for a passphrase, and opens the volume with it.
func TestPassphrase(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	id, k := newVolume(t)
	next, err := k.addPassphrase(id, "safe", "correct horse")
	if err != nil {
		t.Fatal(err)
	}
	next = encodeAndParse(t, next, id.Volume)
	_, err = next.OpenPassphrase("wrong horse")
	wantKind(t, "wrong passphrase", err, lcfs.Unauthenticated)
	other, err := next.OpenPassphrase("correct horse")
	if err != nil {
		t.Fatal(err)
	}
	if other.HasRoot() || other.Volume != id.Volume {
		t.Error("the slot's identity is wrong")
	}
	if s := next.Slots()[1]; s.Label != "safe" || !s.Passphrase() || s.OnlyReads() || s.MemberKey() != other.MemberKey() {
		t.Errorf("the slot is %v", s)
	}
	if _, err := next.Unlock(other); err != nil {
		t.Error(err)
	}
}
