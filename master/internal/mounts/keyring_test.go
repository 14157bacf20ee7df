package mounts

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// TestExpiredMember checks that a member is out from its second on.
func TestExpiredMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, k := newKeyringsWithGuest(t)
		key := k.Slots()[1].Member()
		time.Sleep(time.Hour - 1)
		if err := checkMember(k, key, time.Now()); err != nil {
			t.Errorf("before its time: %v", err)
		}
		time.Sleep(time.Nanosecond)
		if err := checkMember(k, key, time.Now()); !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("at its time: %v", err)
		}
	})
}

// TestExpiryBetween: the leader searches its sessions only when a member has just expired.
func TestExpiryBetween(t *testing.T) {
	_, k := newKeyringsWithGuest(t)
	all, until := new(Mounts), k.Slots()[1].Until
	all.ring.Store(k)
	for after, want := range map[time.Duration]bool{-time.Second: false, 0: true, time.Second: false} {
		if now := until.Add(after); all.hasExpiryBetween(now.Add(-time.Second), now) != want {
			t.Errorf("%v after the member's time: want %v", after, want)
		}
	}
}

// newKeyringsWithGuest returns a volume's first keyring, and the next one with a guest for an hour.
func newKeyringsWithGuest(t *testing.T) (first, next *keys.Keyring) {
	owner, _ := keys.NewIdentity()
	guest, _ := keys.NewIdentity()
	first, _ = keys.Format(owner, keys.DefaultParams())
	next, err := first.AdmitUntil(owner, time.Now().Add(time.Hour), keys.RightRead|keys.RightWrite, "guest",
		guest.Recipient(), guest.MemberKey())
	if err == nil {
		next, err = keys.ParseKeyring(next.Bytes())
	}
	if err != nil {
		t.Fatal(err)
	}
	return first, next
}
