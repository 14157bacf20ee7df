package ops_test

import (
	"context"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// TestSilentMastersEndTrust: what a mount knows under a lease it says at once, also to who does not
// wait, but only as long as the masters answer. Then others may have been given the lease.
func TestSilentMastersEndTrust(t *testing.T) { harness.RunInVirtualTime(t, testSilentMastersEndTrust) }

func testSilentMastersEndTrust(t *testing.T) {
	m := newWorld(t).mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, lcfs.RootIno, "a", meta.TypeFile|0o644)
	now, cancel := context.WithCancel(bg)
	cancel()
	for _, trust := range []time.Duration{time.Hour, 0} {
		m.conn.SetTrust(trust)
		if _, err := m.GetAttr(now, ino); (err == nil) != (trust > 0) {
			t.Errorf("with trust for %v: %v", trust, err)
		}
	}
}

// TestLeasesEndWithTheirSession: a mount whose session has ended asks the masters for what it knew,
// as others may have changed it.
func TestLeasesEndWithTheirSession(t *testing.T) {
	harness.RunInVirtualTime(t, testLeasesEndWithTheirSession)
}

func testLeasesEndWithTheirSession(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	m.create(t, root, "a", meta.TypeFile|0o644)
	must(t, m.SyncAll(bg))
	m.endSession()
	m.conn.SetTrust(time.Hour) // the masters serve the next session
	m.wantNames(t, root, "a")
	other := w.mount(t, false)
	other.grantVolumeLease()
	other.create(t, root, "b", meta.TypeFile|0o644)
	must(t, other.SyncAll(bg))
	m.wantNames(t, root, "a", "b")
}
