package keys

import (
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// addMember adds a slot for a new identity.
func addMember(t *testing.T, k *Keyring, root *Identity, label string) (*Keyring, *Identity) {
	t.Helper()
	id, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	id.Volume = root.Volume
	next, err := k.AddSlot(root, label, id.Recipient(), id.MemberKey())
	if err != nil {
		t.Fatal(err)
	}
	return encodeAndParse(t, next, root.Volume), id
}

func ringOf(t *testing.T, k *Keyring, id *Identity) *Ring {
	t.Helper()
	ring, err := k.Unlock(id)
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

// TestRotate removes one of two members. The remaining member has the new key and the old one; the
// removed member cannot open new data.
func TestRotate(t *testing.T) {
	root, k := newVolume(t)
	k, friend := addMember(t, k, root, "friend")
	k, leaver := addMember(t, k, root, "leaver")
	before := ringOf(t, k, leaver)
	slots := k.Slots()
	next, err := k.Rotate(root, slots[2].ID)
	if err != nil {
		t.Fatal(err)
	}
	if err := next.Succeeds(k); err != nil {
		t.Error(err)
	}
	next = encodeAndParse(t, next, root.Volume)
	_, err = next.Unlock(leaver)
	wantKind(t, "who was removed", err, lcfs.Unauthenticated)
	if _, err := before.Keys(0, 2); err == nil {
		t.Error("the old ring has the new key")
	}
	for _, id := range []*Identity{root, friend} {
		ring := ringOf(t, next, id)
		if ring.Write(0) != 2 {
			t.Errorf("new data is sealed under epoch %d, want 2", ring.Write(0))
		}
		sameKeys(t, ring, before, 0, 1)
		rows, err := ring.Rows(0, 1)
		if err != nil || len(rows) != 2 {
			t.Fatalf("%d keys for rows of epoch 1, %v", len(rows), err)
		}
		sealed, err := rows[1].SealName(lcfs.FID{}, "name")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := rows[0].OpenName(lcfs.FID{}, sealed); err == nil {
			t.Error("the new key alone opens what was sealed before")
		}
		_, first := rows[0].Domain()
		_, last := rows[1].Domain()
		if first != 2 || last != 1 {
			t.Errorf("rows of epoch 1 are opened with the keys of %d, then %d", first, last)
		}
	}
	if got := next.Slots(); len(got) != 2 || got[1].Label != "friend" || got[1].ID != slots[1].ID ||
		!got[1].Since.Equal(slots[1].Since) {
		t.Errorf("slots %+v", got)
	}
	retired, err := next.RetireEpochs(root, 2)
	if err != nil {
		t.Fatal(err)
	}
	ring := ringOf(t, encodeAndParse(t, retired, root.Volume), friend)
	_, err = ring.Rows(0, 1)
	wantKind(t, "an old record once there is none", err, lcfs.Corrupt)
	sameKeys(t, ring, before, 0, 1) // of chunks
	past := before.Past()
	before.Renew(ring)
	if rows, err := past.Rows(0, 1); err != nil || len(rows) != 2 {
		t.Errorf("a snapshot from before has %d keys, %v", len(rows), err)
	}
	if before.Write(0) != 2 {
		t.Error("a renewed ring seals with the old key")
	}
}

// TestRetiredBefore has old keys count in snapshots from before they were retired, and in no other.
func TestRetiredBefore(t *testing.T) {
	root, k := newVolume(t)
	for range 2 {
		next, err := k.Rotate(root)
		if err != nil {
			t.Fatal(err)
		}
		if k, err = next.RetireEpochsBefore(root, uint32(next.Serial()/2+1), next.Serial()*10); err != nil {
			t.Fatal(err)
		}
	}
	ring := ringOf(t, encodeAndParse(t, k, root.Volume), root)
	for _, c := range []struct {
		snapshot uint64
		epoch    uint32
		want     bool
	}{{19, 1, true}, {20, 1, false}, {39, 2, true}, {40, 2, false}, {40, 3, true}, {1, 3, true}} {
		if _, err := ring.PastAt(c.snapshot).Rows(0, c.epoch); (err == nil) != c.want {
			t.Errorf("epoch %d in snapshot %d: %v", c.epoch, c.snapshot, err)
		}
	}
}

func TestRotateRefuses(t *testing.T) {
	root, k := newVolume(t)
	k, friend := addMember(t, k, root, "friend")
	_, err := k.Rotate(friend)
	wantKind(t, "without the root key", err, lcfs.NotPermitted)
	_, err = k.Rotate(root, 77)
	wantKind(t, "no such slot", err, lcfs.NotFound)
	_, err = k.Rotate(root, k.Slots()[0].ID)
	wantKind(t, "the slot of the root key's holder", err, lcfs.Invalid)
	_, err = k.RetireEpochs(root, 2)
	wantKind(t, "an epoch that has not begun", err, lcfs.Invalid)
	if got := k.Slots(); len(got) != 2 || len(k.domains[0].epochs) != 1 {
		t.Errorf("the keyring itself has changed: %+v", got)
	}
}

func TestClaim(t *testing.T) {
	root, k := newVolume(t)
	k, friend := addMember(t, k, root, "friend")
	stranger, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	claim := Claim{Session: lcfs.NewSessionID(), Machine: "client-1"}
	member, signature := friend.Sign(claim)
	if !claim.SignedBy(member, signature) {
		t.Error("a member's own signature does not count")
	}
	if s, ok := k.Member([32]byte(member)); !ok || s.Label != "friend" {
		t.Errorf("the key of a member is that of %q, %v", s.Label, ok)
	}
	others := []Claim{{Session: claim.Session, Machine: "client-2"},
		{Session: lcfs.NewSessionID(), Machine: "client-1"},
		{CID: lcfs.ClusterID{1}, Session: claim.Session, Machine: "client-1"}}
	for _, c := range others {
		if c.SignedBy(member, signature) {
			t.Errorf("a signature for %+v counts for %+v", claim, c)
		}
	}
	strange, signed := stranger.Sign(claim)
	if _, ok := k.Member([32]byte(strange)); ok {
		t.Error("a stranger has a slot")
	}
	for _, c := range [][2][]byte{{member, signed}, {nil, nil}, {member[:5], signature}, {member, nil}} {
		if claim.SignedBy(c[0], c[1]) {
			t.Errorf("%x counts as the signature of %x", c[1], c[0])
		}
	}
}

// TestSince: the time at which a slot was made is in its label, where old releases leave it alone.
func TestSince(t *testing.T) {
	root, k := newVolume(t)
	before := time.Now().Truncate(time.Second)
	k, _ = addMember(t, k, root, "two\nlines")
	s := k.Slots()[1]
	if s.Label != "two\nlines" || s.Since.Before(before) || s.Since.After(time.Now()) {
		t.Errorf("%q, since %v", s.Label, s.Since)
	}
	for _, label := range []string{"plain", "two\nlines", ""} {
		var old Slot
		if old.parseLabelWithTime(label); old.Label != label || !old.Since.IsZero() || old.labelWithTime() != label {
			t.Errorf("label %q of a first release becomes %q, since %v", label, old.Label, old.Since)
		}
	}
}

// TestRestoredAfter restores a backup from before a member was removed.
func TestRestoredAfter(t *testing.T) {
	root, k := newVolume(t)
	k, leaver := addMember(t, k, root, "leaver")
	seen, err := k.Rotate(root, k.Slots()[1].ID)
	if err != nil {
		t.Fatal(err)
	}
	if seen, err = seen.RetireEpochs(root, 2); err != nil {
		t.Fatal(err)
	}
	next, err := k.RestoredAfter(seen, root)
	if err != nil {
		t.Fatal(err)
	}
	next = encodeAndParse(t, next, root.Volume)
	if !seen.isOlderThan(next) || next.Generation() == 0 {
		t.Errorf("number %d.%d does not follow on %d.%d", next.Generation(), next.Serial(), seen.Generation(),
			seen.Serial())
	}
	if _, err := next.Unlock(leaver); err == nil {
		t.Error("who was taken out is back")
	}
	ring := ringOf(t, next, root)
	if rows, err := ring.Rows(0, 1); err != nil || len(rows) != 2 || ring.Write(0) != 2 {
		t.Errorf("%d keys for what is restored, %v; new data has epoch %d", len(rows), err, ring.Write(0))
	}
	if next, err = seen.RestoredAfter(k, root); err != nil || len(next.Slots()) != 1 {
		t.Errorf("an older keyring counts: %v", err)
	}
}

// TestRestoredBranch brings back a backup from which the keyring that was seen last does not come:
// it comes from an older backup, and has begun the same epoch with another key.
func TestRestoredBranch(t *testing.T) {
	root, k := newVolume(t)
	k, friend := addMember(t, k, root, "friend")
	k, leaver := addMember(t, k, root, "leaver")
	backup, err := k.Rotate(root)
	if err != nil {
		t.Fatal(err)
	}
	seen, err := k.Restored(root)
	if err == nil {
		seen, err = seen.Rotate(root, k.Slots()[2].ID)
	}
	if err != nil {
		t.Fatal(err)
	}
	next, err := backup.RestoredAfter(seen, root)
	if err != nil {
		t.Fatal(err)
	}
	next = encodeAndParse(t, next, root.Volume)
	if !seen.isOlderThan(next) {
		t.Errorf("number %d.%d does not follow on %d.%d", next.Generation(), next.Serial(), seen.Generation(),
			seen.Serial())
	}
	for _, id := range []*Identity{root, friend} {
		ring := ringOf(t, next, id)
		sameKeys(t, ring, ringOf(t, backup, root), 0, 2)
		if ring.Write(0) != 3 {
			t.Errorf("new data has epoch %d, whose key somebody has who was taken out", ring.Write(0))
		}
	}
	if _, err := next.Unlock(leaver); err == nil {
		t.Error("who was taken out is back")
	}
}
