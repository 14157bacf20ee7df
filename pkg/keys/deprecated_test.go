package keys

import (
	"testing"

	"lcfs/pkg/lcfs"
)

// TestPassphrase adds a slot for a passphrase, and opens the volume with it.
func TestPassphrase(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	id, k := newVolume(t)
	_, err := k.AddPassphrase(id, "safe", "")
	wantKind(t, "empty passphrase", err, lcfs.Invalid)
	next, err := k.AddPassphrase(id, "safe", "correct horse")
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
