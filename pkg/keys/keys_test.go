package keys

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

func newVolume(t testing.TB) (*Identity, *Keyring) {
	t.Helper()
	id, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	k, err := Format(id, DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	return id, k
}

func wantKind(t testing.TB, what string, err error, k lcfs.Kind) {
	t.Helper()
	if !errors.Is(err, k) {
		t.Errorf("%s: error %v, want kind %v", what, err, k)
	}
}

// encodeAndParse returns what another machine gets.
func encodeAndParse(t testing.TB, k *Keyring, vid lcfs.VolumeID) *Keyring {
	t.Helper()
	got, err := ParseKeyring(bytes.Clone(k.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	if err := got.Verify(vid, k.Generation(), k.Serial()); err != nil {
		t.Fatal(err)
	}
	return got
}

// sameKeys fails unless a name sealed by one ring opens with the other.
func sameKeys(t testing.TB, a, b *Ring, d, e uint32) {
	t.Helper()
	ka, errA := a.Keys(d, e)
	kb, errB := b.Keys(d, e)
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	sealed, err := ka.SealName(lcfs.FID{}, "name")
	if err != nil {
		t.Fatal(err)
	}
	if name, err := kb.OpenName(lcfs.FID{}, sealed); err != nil || name != "name" {
		t.Errorf("domain %d, epoch %d: the keys differ: %v", d, e, err)
	}
}

func TestVolume(t *testing.T) {
	id, k := newVolume(t)
	k = encodeAndParse(t, k, id.Volume)
	if k.VID() != id.Volume || k.Serial() != 1 || k.Params() != DefaultParams() || k.RootFID().IsZero() {
		t.Errorf("unexpected keyring %+v", k)
	}
	ring, err := k.Unlock(id)
	if err != nil {
		t.Fatal(err)
	}
	if ring.Write(0) != 1 || ring.Write(1) != 0 {
		t.Error("wrong write epochs")
	}
	_, err = ring.Keys(0, 2)
	wantKind(t, "an epoch that does not exist", err, lcfs.Corrupt)

	friend, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	_, err = k.Unlock(friend)
	wantKind(t, "no slot", err, lcfs.Unauthenticated)
	next, err := k.AddSlot(id, "friend", " "+strings.ToUpper(friend.Recipient()), friend.MemberKey())
	if err != nil {
		t.Fatal(err)
	}
	next = encodeAndParse(t, next, id.Volume)
	if s := next.Slots(); len(s) != 2 || s[1].ID != 2 || s[1].Label != "friend" ||
		s[1].MemberKey() != friend.MemberKey() {
		t.Errorf("slots %+v", s)
	}
	theirs, err := next.Unlock(friend)
	if err != nil {
		t.Fatal(err)
	}
	sameKeys(t, ring, theirs, 0, 1)
	wantKind(t, "the old keyring again", k.Verify(id.Volume, 0, 2), lcfs.Unauthenticated)
	_, err = next.AddSlot(id, "friend", friend.Recipient(), friend.MemberKey())
	wantKind(t, "the same recipient again", err, lcfs.Exist)
	_, err = next.AddSlot(friend, "x", friend.Recipient(), friend.MemberKey())
	wantKind(t, "without the root key", err, lcfs.NotPermitted)
	_, err = next.AddSlot(id, "x", "age1nonsense", friend.MemberKey())
	wantKind(t, "a bad recipient", err, lcfs.Invalid)
}

func TestVerifyRefuses(t *testing.T) {
	id, k := newVolume(t)
	wantKind(t, "another volume", k.Verify(lcfs.VolumeID{1}, 0, 0), lcfs.Unauthenticated)
	for i := 9; i < len(k.Bytes()); i += 7 { // behind magic and version
		b := bytes.Clone(k.Bytes())
		b[i] ^= 1
		bad, err := ParseKeyring(b)
		if err == nil {
			err = bad.Verify(id.Volume, 0, 0)
		}
		if err == nil {
			t.Fatalf("a change of byte %d is not found", i)
		}
	}
	// A master that signs with a key of its own.
	other, theirs := newVolume(t)
	theirs.vid = id.Volume
	theirs.sign(other.root)
	wantKind(t, "another root key", theirs.Verify(id.Volume, 0, 0), lcfs.Unauthenticated)

	k.authenticators = 0
	k.sign(id.root)
	wantKind(t, "authenticators off", k.Verify(id.Volume, 0, 0), lcfs.VersionMismatch)
}

// TestSucceeds holds which keyrings masters may take in the place of another.
func TestSucceeds(t *testing.T) {
	id, first := newVolume(t)
	stranger, foreign := newVolume(t)
	add := func(k *Keyring, root *Identity) *Keyring {
		t.Helper()
		guest, err := NewIdentity()
		if err != nil {
			t.Fatal(err)
		}
		next, err := k.AddSlot(root, "guest", guest.Recipient(), guest.MemberKey())
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	second, rival := add(first, id), add(first, id)
	restored, err := second.Restored(id)
	if err != nil {
		t.Fatal(err)
	}
	// one that was interrupted before the masters had the first
	again, err := Format(id, DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		next, old *Keyring
	}{{first, nil}, {again, nil}, {second, first}, {rival, first}, {add(second, id), second},
		{add(restored, id), restored}} {
		if err := encodeAndParse(t, c.next, id.Volume).Succeeds(c.old); err != nil {
			t.Error(err)
		}
	}
	forged := *second
	forged.sign(stranger.root)
	own := *first // its root key is not the one that gives the volume its id
	own.vid = foreign.vid
	own.sign(id.root)
	skipped := *second
	skipped.serial++
	skipped.sign(id.root)
	for what, c := range map[string]struct {
		next, old *Keyring
		want      lcfs.Kind
	}{
		"first, with the id of another volume":    {&own, nil, lcfs.Unauthenticated},
		"first, which has another before it":      {second, nil, lcfs.Conflict},
		"of another volume, with the next number": {add(foreign, stranger), first, lcfs.Unauthenticated},
		"signed by somebody else":                 {&forged, first, lcfs.Unauthenticated},
		"the same again":                          {second, second, lcfs.Conflict},
		"slower than another":                     {rival, second, lcfs.Conflict},
		"made from another one with the number":   {add(rival, id), second, lcfs.Conflict},
		"left one out":                            {&skipped, first, lcfs.Conflict},
		"older":                                   {first, second, lcfs.Conflict},
	} {
		wantKind(t, what, c.next.Succeeds(c.old), c.want)
	}
}

// TestForeignKey gives a slot a key that does not match its commitment, as any attacker who knows
// the recipient could.
func TestForeignKey(t *testing.T) {
	id, k := newVolume(t)
	file, err := encryptAgeFile(id.slot.Recipient(), keySet{{0, 1}: {6}}.encode())
	if err != nil {
		t.Fatal(err)
	}
	k.slots[0].keys = file
	_, err = k.Unlock(id)
	wantKind(t, "a foreign key", err, lcfs.Corrupt)
}

// TestEpochsAndDomains builds what rotation and subtree keys will write: the slot holds the
// newest key of domain 0 only.
func TestEpochsAndDomains(t *testing.T) {
	id, k := newVolume(t)
	set, err := k.unlockKeys(id)
	if err != nil {
		t.Fatal(err)
	}
	var second, inner [32]byte
	rand.Read(second[:])
	rand.Read(inner[:])
	under, err := seal.NewKeys(k.vid, 0, 2, &second)
	if err != nil {
		t.Fatal(err)
	}
	k.domains[0].write = 2
	k.domains[0].epochs = append(k.domains[0].epochs, epoch{
		id: 2, commitment: seal.Commitment(k.vid, 0, 2, &second), previous: under.Wrap(0, 1, set[keyName{0, 1}]),
	})
	k.domains = append(k.domains, domain{id: 5, write: 1, oldest: 1, epochs: []epoch{
		{id: 1, commitment: seal.Commitment(k.vid, 5, 1, &inner), parentEpoch: 2,
			underParent: under.Wrap(5, 1, &inner)},
	}})
	k.slots = nil
	if err := k.addSlot(Slot{Recipient: id.Recipient()}, keySet{{0, 2}: &second}); err != nil {
		t.Fatal(err)
	}
	k.sign(id.root)
	got, err := encodeAndParse(t, k, id.Volume).unlockKeys(id)
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != 3 || *got[keyName{0, 1}] != *set[keyName{0, 1}] || *got[keyName{5, 1}] != inner {
		t.Errorf("%d keys found, or wrong ones", len(got))
	}
	k.domains[0].oldest = 2
	ring, err := k.Unlock(id)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = ring.Keys(0, 1); err != nil {
		t.Errorf("a chunk of an old epoch cannot be read: %v", err)
	}
	_, err = ring.Rows(0, 1)
	wantKind(t, "a record of an epoch that is no longer accepted", err, lcfs.Corrupt)
}

// TestPassphraseSlot shows that a keyring that other software has given such a slot goes on
// working, with the slot in it.
func TestPassphraseSlot(t *testing.T) {
	id, k := newVolume(t)
	other, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	member := [32]byte(other.member.Public().(ed25519.PublicKey))
	next, err := k.withSlot(id, Slot{Label: "safe", Recipient: other.Recipient(), member: member, locked: []byte("age")})
	if err != nil {
		t.Fatal(err)
	}
	next = encodeAndParse(t, next, id.Volume)
	if slots := next.Slots(); slots[0].Passphrase() || !slots[1].Passphrase() || string(slots[1].locked) != "age" {
		t.Errorf("the slots are %v", slots)
	}
	for _, who := range []*Identity{id, other} {
		if _, err := next.Unlock(who); err != nil {
			t.Error(err)
		}
	}
}

func TestIdentityFile(t *testing.T) {
	id, k := newVolume(t)
	path := filepath.Join(t.TempDir(), "keys", "volume")
	_, err := LoadIdentity(path)
	wantKind(t, "no file", err, lcfs.NotFound)
	if err := id.Save(path); err != nil {
		t.Fatal(err)
	}
	if err := id.Save(path); err != nil {
		t.Fatalf("again: %v", err)
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	got, err := LoadIdentity(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := k.Unlock(got); err != nil || got.text() != id.text() {
		t.Errorf("it is not the same: %v", err)
	}
	other, _ := newVolume(t)
	wantKind(t, "over another identity", other.Save(path), lcfs.Exist)
	got.root = nil
	wantKind(t, "over the root key", got.Save(path), lcfs.Exist)
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	_, err = LoadIdentity(path)
	wantKind(t, "readable for others", err, lcfs.AccessDenied)
	if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) != 1 {
		t.Errorf("files left behind: %v, %v", files, err)
	}
}

func TestRecovery(t *testing.T) {
	id, k := newVolume(t)
	text, err := newRecoveryText(id, "correct horse battery", 10)
	if err != nil {
		t.Fatal(err)
	}
	got, err := Restore("Keep this safe:\n\n"+text+"\n(printed in 2026)\n", "correct horse battery")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := k.Unlock(got); err != nil || got.text() != id.text() {
		t.Errorf("it is not the same: %v", err)
	}
	_, err = Restore(text, "wrong")
	wantKind(t, "wrong passphrase", err, lcfs.Unauthenticated)
	_, err = Restore("nothing", "x")
	wantKind(t, "no copy", err, lcfs.Invalid)
	_, err = Recovery(id, "")
	wantKind(t, "no passphrase", err, lcfs.Invalid)
}

// TestBackup: only the identity that made the volume opens a backup, and mounts take the keyring of
// a restored cluster though they have seen a later one.
func TestBackup(t *testing.T) {
	owner, ring := newVolume(t)
	other, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	later, err := ring.AddSlot(owner, "other", other.Recipient(), other.MemberKey())
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	w, err := later.EncryptBackup(&file)
	if err == nil {
		_, err = w.Write([]byte("state"))
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := DecryptBackup(other, bytes.NewReader(file.Bytes())); !errors.Is(err, lcfs.NotPermitted) {
		t.Errorf("another member gets %v", err)
	}
	stranger, _ := newVolume(t)
	if _, err := DecryptBackup(stranger, bytes.NewReader(file.Bytes())); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("who made another volume gets %v", err)
	}
	r, err := DecryptBackup(owner, &file)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != "state" {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := ring.Restored(other); !errors.Is(err, lcfs.NotPermitted) {
		t.Errorf("restored by another member: %v", err)
	}
	restored, err := ring.Restored(owner)
	if err != nil {
		t.Fatal(err)
	}
	if restored, err = ParseKeyring(restored.Bytes()); err != nil {
		t.Fatal(err)
	}
	if err := restored.Verify(owner.Volume, later.Generation(), later.Serial()+10); err != nil {
		t.Error(err)
	}
	if err := restored.Verify(owner.Volume, 1, later.Serial()+10); err != nil {
		t.Errorf("restored again from the same backup, after lcfs of before had made generation 1 of it: %v", err)
	}
}
