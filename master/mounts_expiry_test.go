package master

import (
	"sync/atomic"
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

// TestLeadersClockShutsNobodyOut lets the leader's clock pass the time of a key, and corrects it.
func TestLeadersClockShutsNobodyOut(t *testing.T) {
	t.Parallel()
	const wrong = 30 * time.Minute
	for name, jumps := range map[string]bool{"a lone master's clock jumps": true, "other masters disagree": false} {
		runCase(t, name, func(t *testing.T) {
			var ahead atomic.Int64
			setClock := func(c *Config) {
				c.now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}
			var m *Master
			if c := testConfig(t); jumps {
				setClock(&c)
				m, _ = startNew(t, c)
			} else {
				m, _, _ = startThree(t, nil, setClock) // the answers to the leader have the true time
			}
			newServer(t, m, "cs-1", 1)
			owner, mount := newHousehold(t, m, ""), newMount(t, m)
			guest := mustGet(keys.NewIdentity())
			owner.must(putKeyring(mustGet(owner.ring.AdmitUntil(owner.id, time.Now().Add(wrong/2), keys.RightRead, "guest",
				guest.Recipient(), guest.MemberKey()))))
			mount.helloAs(guest)
			time.Sleep(15 * time.Second)
			for ahead.Load() < int64(wrong) && !jumps {
				ahead.Add(int64(30 * time.Second))
				m.leading.Load().term.ConfirmedNow() // such a step is no jump
			}
			ahead.Store(int64(wrong))
			mount.fencedSoon()
			time.Sleep(15 * time.Second)
			ahead.Store(0)
			if d := newMountAs(t, m, mount.identity).helloAs(guest); d.Kind != 0 {
				t.Errorf("with the right time, the member gets %v", d)
			}
		})
	}
}
