package keys

import (
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestManagesProjects follows the right through the changes of a keyring.
func TestManagesProjects(t *testing.T) {
	root, k := newVolume(t)
	k, friend := let(t, k, root, "friend")
	newcomer, reader := identity(t), identity(t)
	next := func(changed *Keyring, err error) func(...bool) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		k = reread(t, changed, root.Volume)
		return func(want ...bool) {
			t.Helper()
			var got []bool
			for _, s := range k.Slots() {
				got = append(got, k.ManagesProjects(s.Member()))
			}
			if !slices.Equal(got, want) {
				t.Errorf("keyring %d: %v, want %v", k.Serial(), got, want)
			}
		}
	}
	set := func(by *Identity, manages bool, id *Identity) (*Keyring, error) {
		return k.SetManager(by, manages, "label", id.Recipient(), id.MemberKey())
	}
	next(k.AddSlotWith(root, RightRead, "reader", reader.Recipient(), reader.MemberKey()))(true, false, false)
	next(set(root, true, newcomer))(true, false, false, true)
	next(set(root, true, friend))(true, true, false, true)
	next(set(root, false, newcomer))(true, true, false, false)
	next(k.Rotate(root))(true, true, false, false)
	next(k.Restored(root))(true, true, false, false)
	if k.ManagesProjects([32]byte{}) {
		t.Error("a stranger has the right")
	}
	_, err := set(friend, true, newcomer)
	wantKind(t, "a manager passes the right on", err, lcfs.NotPermitted)
	_, err = set(root, true, friend)
	wantKind(t, "again", err, lcfs.Exist)
	_, err = set(root, false, root)
	wantKind(t, "the creator", err, lcfs.Unsupported)
	_, err = set(root, true, reader)
	wantKind(t, "a reader", err, lcfs.Unsupported)
	_, err = k.SetManager(root, true, "label", newcomer.Recipient(), reader.MemberKey())
	wantKind(t, "halves of two keys", err, lcfs.Invalid)
}

func identity(t *testing.T) *Identity {
	t.Helper()
	id, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}
