package fs

import (
	"sync/atomic"
	"testing"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// TestExpiryNeedsTwoClocks changes the time that the creator's mount hears from the leader.
func TestExpiryNeedsTwoClocks(t *testing.T) { memnet.Run(t, testExpiryNeedsTwoClocks) }

func testExpiryNeedsTwoClocks(t *testing.T) {
	const year = int64(365 * 24 * time.Hour)
	var behind, doubt atomic.Int64
	dir := t.TempDir()
	cfg := clusterIn(t, dir)
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	v := openVolume(t, startHostileProxy(t, cfg, dir, nil, func(m *wire.Down) {
		if a := m.GetAlive(); a != nil {
			a.Now, a.Doubt = a.Now-behind.Load(), a.Doubt+doubt.Load()
		}
	}))
	guest := addMember(t, v, cfg, "guest").Keys
	limit := func(d time.Duration) {
		must(t, v.AdmitUntil(bg, time.Now().Add(d), keys.RightRead, "guest", guest.Recipient(), guest.MemberKey()))
	}
	wantGuest := func(when string) {
		time.Sleep(30 * time.Second)
		if len(v.Keyring().Slots()) != 2 {
			t.Fatalf("the guest is removed while %s", when)
		}
	}
	behind.Store(year)
	limit(10 * time.Second)
	wantGuest("the creator's clock is ahead")

	doubt.Store(year)
	behind.Store(0)
	wantGuest("both clocks are ahead, and the leader doubts its own")

	limit(time.Minute)
	doubt.Store(0)
	behind.Store(-year)
	wantGuest("the leader's clock is ahead")

	behind.Store(0)
	time.Sleep(time.Minute) // the mount pauses after its warning
	harness.Await(t, "the guest's removal", func() bool { return len(v.Keyring().Slots()) == 1 })
	must(t, v.Close(bg))
}
