package mounts

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// TestExpiredMember checks that a member is out from its second on, and cannot get around that by
// naming no key.
func TestExpiredMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		owner, _ := keys.NewIdentity()
		guest, _ := keys.NewIdentity()
		k, _ := keys.Format(owner, keys.DefaultParams())
		k, err := k.AdmitUntil(owner, time.Now().Add(time.Hour), keys.RightRead|keys.RightWrite, "guest",
			guest.Recipient(), guest.MemberKey())
		if err == nil {
			k, err = keys.ParseKeyring(k.Bytes())
		}
		if err != nil {
			t.Fatal(err)
		}
		key := k.Slots()[1].Member()
		time.Sleep(time.Hour - 1)
		if err := checkMember(k, "client-1", &key); err != nil {
			t.Errorf("before its time: %v", err)
		}
		time.Sleep(1)
		if err := checkMember(k, "client-1", &key); !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("at its time: %v", err)
		}
		if checkMember(k, "client-1", nil) == nil {
			t.Error("a mount without a key is served")
		}
	})
}
