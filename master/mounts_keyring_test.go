package master

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/master/internal/admin"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

func putKeyring(k *keys.Keyring) *wire.Command {
	return &wire.Command{Body: &wire.Command_PutKeyring{PutKeyring: &wire.PutKeyring{Keyring: k.Bytes()}}}
}

func addSlot(t *testing.T, k *keys.Keyring, root *keys.Identity) *keys.Keyring {
	t.Helper()
	guest, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	next, err := k.AddSlot(root, "guest", guest.Recipient(), guest.MemberKey())
	if err != nil {
		t.Fatal(err)
	}
	return next
}

// TestStrangersKeyring has a client without a key put a keyring of its own in the place of the
// volume's: backups would be for it.
func TestStrangersKeyring(t *testing.T) { inVirtualTime(t, testStrangersKeyring) }

func testStrangersKeyring(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	mount := newMount(t, m)
	mount.connect(&wire.Hello{})
	owner := mount.format()
	ring, err := keys.ParseKeyring(mount.connect(&wire.Hello{}).GetWelcome().Keyring)
	if err != nil {
		t.Fatal(err)
	}
	// others need not wait for it
	mount.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	stranger, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	foreign, err := keys.Format(stranger, keys.DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	thief := newMount(t, m)
	thief.connect(&wire.Hello{})
	for k, want := range map[*keys.Keyring]lcfs.Kind{foreign: lcfs.Conflict,
		addSlot(t, foreign, stranger): lcfs.Unauthenticated} {
		if d := thief.do(putKeyring(k)); d.Kind != uint32(want) {
			t.Errorf("keyring %d of another volume: %v, want %v", k.Serial(), d, want)
		}
	}

	next := addSlot(t, ring, owner)
	if d := thief.do(putKeyring(next)); d.Kind != 0 { // whoever brings it
		t.Errorf("the next keyring is refused: %v", d)
	}
	last := thief.did[len(thief.did)-1].command
	thief.connect(&wire.Hello{}) // the answer was lost
	if d := thief.repeat(last); d.Kind != 0 {
		t.Errorf("repeated, it is refused: %v", d)
	}
	if d := thief.do(putKeyring(next)); d.Kind != uint32(lcfs.Conflict) {
		t.Errorf("the present one again: %v", d)
	}
	var file bytes.Buffer
	if err := admin.Backup(m.self, &file); err != nil {
		t.Fatal(err)
	}
	if _, err := keys.DecryptBackup(owner, bytes.NewReader(file.Bytes())); err != nil {
		t.Errorf("the owner cannot open the next backup: %v", err)
	}
	if _, err := keys.DecryptBackup(stranger, bytes.NewReader(file.Bytes())); err == nil {
		t.Error("the stranger can open the next backup")
	}
}

// TestKeyringCatchesUp has masters that lack three keyrings. The status names the mount that knows
// them, and the masters take the last.
func TestKeyringCatchesUp(t *testing.T) { inVirtualTime(t, testKeyringCatchesUp) }

func testKeyringCatchesUp(t *testing.T) {
	m, k, owner := startWithVolume(t)
	f := newMount(t, m)
	f.helloAs(owner)
	named := func() bool {
		s := m.leading.Load().reporter.Status()
		return slices.ContainsFunc(s.Reasons, func(r status.Reason) bool {
			return r.Health == status.Degraded && strings.Contains(r.What, "older than that of here:/mnt/test")
		})
	}
	harness.Await(t, "the status to name the mount", func() bool {
		f.say(&wire.Up{Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{OldKeyring: true}}})
		return named()
	})
	second := addSlot(t, k, owner)
	last := addSlot(t, addSlot(t, second, owner), owner)
	for range 3 {
		f.must(putKeyring(last))
	}
	for _, k := range []*keys.Keyring{last, second} {
		if d := f.do(putKeyring(k)); d.Kind != uint32(lcfs.Conflict) {
			t.Errorf("keyring %d after the last: %v", k.Serial(), d)
		}
	}
	m.self.State.View(func(v *state.View) {
		if row, _ := v.Keyring(); row.Serial != last.Serial() || !bytes.Equal(row.Data, last.Bytes()) {
			t.Errorf("the row has serial %d, or another keyring", row.Serial)
		}
	})
	harness.Await(t, "the reason to go", func() bool { return !named() })
}

// TestPublishedKeyring brings keyrings of a later generation. Only the creator's own counts.
func TestPublishedKeyring(t *testing.T) { inVirtualTime(t, testPublishedKeyring) }

func testPublishedKeyring(t *testing.T) {
	m, k, owner := startWithVolume(t)
	member, _ := keys.NewIdentity()
	stranger, _ := keys.NewIdentity()
	made := func(k *keys.Keyring, err error) *keys.Keyring {
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	send := func(id *keys.Identity, k *keys.Keyring, want ...lcfs.Kind) {
		t.Helper()
		f := newMount(t, m)
		f.helloAs(id)
		for i, kind := range want {
			if d := f.do(putKeyring(k)); d.Kind != uint32(kind) {
				t.Errorf("command %d: %v, want %v", i, d, kind)
			}
		}
		f.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	}
	early := made(k.Restored(owner))
	k = made(k.AddSlot(owner, "member", member.Recipient(), member.MemberKey()))
	send(owner, k, 0)
	foreign := addSlot(t, made(keys.Format(stranger, keys.DefaultParams())), stranger)
	next := made(k.RestoredAfter(addSlot(t, k, owner), owner))

	send(member, next, lcfs.Conflict)
	send(owner, early, lcfs.Conflict)
	send(owner, made(foreign.Restored(stranger)), lcfs.Unauthenticated)
	send(owner, next, 0, 0, lcfs.Conflict) // until the row has the keyring's serial
	send(owner, addSlot(t, next, owner), 0)
}
