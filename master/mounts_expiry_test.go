package master

import (
	"testing"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// TestKeyExpiresAtChangeOfLeader has a member that does not connect to the new leader.
func TestKeyExpiresAtChangeOfLeader(t *testing.T) {
	t.Parallel()
	for name, pause := range map[string]time.Duration{"between the terms": time.Hour, "as a term begins": 0} {
		runCase(t, name, func(t *testing.T) {
			c := testConfig(t)
			m, stop := startNew(t, c)
			newServer(t, m, "cs-1", 1)
			owner, mount := newHousehold(t, m, ""), newMount(t, m)
			guest, k := inviteMember(t, m, owner.ring, owner.id)
			mount.helloAs(guest)
			harness.Await(t, "the record of the mount", func() bool { return hasLastMount(m, guest) })
			k = mustGet(k.AdmitUntil(owner.id, time.Now().Add(3*time.Second), keys.RightRead, "guest",
				guest.Recipient(), guest.MemberKey()))
			// The old leader does not notice a keyring that goes straight into the log.
			mustGet(m.leading.Load().settle(&state.SessionCommand{SID: owner.sid, Seq: owner.seq + 1, Acked: owner.seq,
				Body: &state.PutKeyring{Keyring: state.Keyring{Serial: k.Serial(), Data: k.Bytes()}}}))
			stop()
			time.Sleep(pause)
			m, _ = start(t, c)
			harness.Await(t, "the member's machine to be refused", func() bool { return !isServed(t, m, mount.identity) })
			m.self.State.View(func(v *state.View) {
				if _, ok := v.Session(mount.sid); ok {
					t.Error("the session goes on")
				}
			})
			if d := newMount(t, m).helloAs(guest); lcfs.Kind(d.Kind) != lcfs.Unauthenticated {
				t.Errorf("the key on another machine gets %v", d)
			}
			if !isServed(t, m, owner.identity) {
				t.Error("the owner is shut out")
			}
		})
	}
}
