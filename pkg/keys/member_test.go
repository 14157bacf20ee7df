package keys

import (
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestManagesProjects follows the right through the changes of a keyring.
func TestManagesProjects(t *testing.T) {
	root, k := newVolume(t)
	k, friend := addMember(t, k, root, "friend")
	newcomer, reader := mustNewIdentity(t), mustNewIdentity(t)
	next := func(changed *Keyring, err error) func(...bool) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		k = encodeAndParse(t, changed, root.Volume)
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

// TestOwnProjects changes a member's right over projects from each value to each other. Releases
// that do not know RightOwnProjects see only RightProjects.
func TestOwnProjects(t *testing.T) {
	root, k := newVolume(t)
	id := mustNewIdentity(t)
	set := func(right uint8, id *Identity) (*Keyring, error) {
		return k.SetProjectRight(root, right, "label", id.Recipient(), id.MemberKey())
	}
	const own, all = RightOwnProjects, RightProjects
	for _, right := range []uint8{own, all, own, 0, all, 0, own} {
		next, err := set(right, id)
		if err == nil {
			next, err = next.Rotate(root)
		}
		if err != nil {
			t.Fatal(err)
		}
		k = encodeAndParse(t, next, root.Volume)
		s := k.Slots()[1]
		if s.Rights != RightRead|RightWrite|right || k.ProjectRight(s.member) != right ||
			k.ManagesProjects(s.member) != (right == all) {
			t.Errorf("after setting %d the rights are %b", right, s.Rights)
		}
	}
	_, err := set(own, id)
	wantKind(t, "again", err, lcfs.Exist)
	_, err = set(own, root)
	wantKind(t, "the creator", err, lcfs.Unsupported)
	_, err = set(own|all, id)
	wantKind(t, "two rights", err, lcfs.Invalid)
}

func TestHashTag(t *testing.T) {
	a, b := mustNewIdentity(t), mustNewIdentity(t)
	read, err := parseIdentity(a.text())
	if err != nil {
		t.Fatal(err)
	}
	if h := a.HashTag("x"); h != read.HashTag("x") || h == a.HashTag("y") || h == b.HashTag("x") {
		t.Error("the hash does not depend on just the key and the tag")
	}
}

func mustNewIdentity(t *testing.T) *Identity {
	t.Helper()
	id, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}
