package master

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"lcfs/master/internal/admin"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// helloAs says hello with a claim signed by id.
func (f *fakeMount) helloAs(id *keys.Identity) *wire.Down { return f.helloWith(id, &wire.Hello{}) }

func (f *fakeMount) helloWith(id *keys.Identity, h *wire.Hello) *wire.Down {
	f.t.Helper()
	h.Member, h.Proof = id.Sign(keys.Claim{CID: f.identity.CID, Session: f.sid, Machine: f.identity.ID})
	return f.connect(h)
}

// startWithVolume returns a master with a volume, the keyring and the key of whoever made it.
func startWithVolume(t *testing.T) (*Master, *keys.Keyring, *keys.Identity) {
	t.Helper()
	m, _ := startNew(t, testConfig(t))
	maker := newMount(t, m)
	maker.connect(&wire.Hello{})
	owner := maker.format()
	k, err := keys.ParseKeyring(maker.connect(&wire.Hello{}).GetWelcome().Keyring)
	if err != nil {
		t.Fatal(err)
	}
	maker.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	return m, k, owner
}

// fencedSoon fails unless the masters end the session.
func (f *fakeMount) fencedSoon() {
	f.t.Helper()
	late := time.After(patience)
	for {
		select {
		case d := <-f.unasked:
			if d.Kind == uint32(lcfs.Fenced) {
				return
			}
		case <-late:
			f.t.Fatal("the session goes on")
		}
	}
}

// inviteMember lets a new member into the volume, and gives the next keyring.
func inviteMember(t *testing.T, m *Master, k *keys.Keyring, owner *keys.Identity) (*keys.Identity, *keys.Keyring) {
	t.Helper()
	guest, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	if k, err = k.AddSlot(owner, "guest", guest.Recipient(), guest.MemberKey()); err != nil {
		t.Fatal(err)
	}
	boss := newMount(t, m)
	boss.helloAs(owner)
	boss.must(putKeyring(k))
	boss.must(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	return guest, k
}

// TestMembersOnly changes a volume's key and takes one of its three members out.
func TestMembersOnly(t *testing.T) { inVirtualTime(t, testMembersOnly) }

func testMembersOnly(t *testing.T) {
	m, k, owner := startWithVolume(t)
	var guests [2]*keys.Identity
	for i := range guests {
		guests[i], k = inviteMember(t, m, k, owner)
	}
	boss, stays, leaves, absent := newMount(t, m), newMount(t, m), newMount(t, m), newMount(t, m)
	as := []*keys.Identity{owner, guests[0], guests[1], guests[1]}
	for i, f := range []*fakeMount{boss, stays, leaves, absent} {
		// the first may get the lease on the volume, and has to work
		if d := f.helloAs(as[i]); d.Kind != 0 || !d.GetWelcome().Members {
			t.Fatalf("a member is refused: %v", d)
		}
	}
	absent.cancel() // its session goes on

	next, err := k.Rotate(owner, k.Slots()[2].ID)
	if err != nil {
		t.Fatal(err)
	}
	boss.must(putKeyring(next))
	leaves.fencedSoon()
	told := stays.awaitUnasked().GetWelcome()
	if got, err := keys.ParseKeyring(told.GetKeyring()); err != nil || got.Serial() != next.Serial() ||
		len(told.Masters) == 0 {
		t.Errorf("the other member hears of %v, %v", told, err)
	}
	for name, c := range map[string]struct {
		hello func(*fakeMount) *wire.Down
		again *fakeMount // nil: in a new session
		want  lcfs.Kind
	}{
		"who was taken out": {func(f *fakeMount) *wire.Down { return f.helloAs(guests[1]) }, nil,
			lcfs.Unauthenticated},
		"the same in a session of before": {func(f *fakeMount) *wire.Down { return f.helloAs(guests[1]) }, absent,
			lcfs.Unauthenticated},
		"the same, which had leases": {func(f *fakeMount) *wire.Down {
			return f.helloWith(guests[1],
				&wire.Hello{Lease: 1})
		}, nil, lcfs.Fenced},
		"somebody who does not say who": {func(f *fakeMount) *wire.Down {
			return f.sendHello(&wire.Hello{Build: version.Current()})
		}, nil, lcfs.Unauthenticated},
		"with the signature of another": {func(f *fakeMount) *wire.Down { return f.helloWithForgedClaim(guests[0], guests[1]) },
			nil, lcfs.Unauthenticated},
		"with what a member once has said": {func(f *fakeMount) *wire.Down { return f.helloWithClaimOf(stays, guests[0]) }, nil,
			lcfs.Unauthenticated},
	} {
		f := c.again
		if f == nil {
			f = newMount(t, m)
		}
		if d := c.hello(f); d.Kind != uint32(c.want) {
			t.Errorf("%s: %v, want %v", name, d, c.want)
		}
	}
	if d := newMount(t, m).helloAs(guests[0]); d.Kind != 0 {
		t.Errorf("who has stayed gets no new session: %v", d)
	}
}

// helloWithForgedClaim says hello with the key of one and the signature of another.
func (f *fakeMount) helloWithForgedClaim(key, by *keys.Identity) *wire.Down {
	c := keys.Claim{CID: f.identity.CID, Session: f.sid, Machine: f.identity.ID}
	member, _ := key.Sign(c)
	_, proof := by.Sign(c)
	return f.connect(&wire.Hello{Member: member, Proof: proof})
}

// helloWithClaimOf says hello with the claim of another mount.
func (f *fakeMount) helloWithClaimOf(other *fakeMount, id *keys.Identity) *wire.Down {
	member, proof := id.Sign(keys.Claim{CID: f.identity.CID, Session: other.sid, Machine: other.identity.ID})
	return f.connect(&wire.Hello{Member: member, Proof: proof})
}

// TestStrangerInVolume: who says who he is needs a slot even before the key was
// changed for the first time.
func TestStrangerInVolume(t *testing.T) { inVirtualTime(t, testStrangerInVolume) }

func testStrangerInVolume(t *testing.T) {
	m, k, _ := startWithVolume(t)
	stranger, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	d := newMount(t, m).helloAs(stranger)
	if d.Kind != uint32(lcfs.Unauthenticated) {
		t.Fatalf("a stranger gets %v", d)
	}
	shown, err := keys.ParseKeyring(d.GetWelcome().GetKeyring())
	if err != nil || shown.Verify(k.VID(), 0, 0) != nil {
		t.Errorf("he cannot see why: %v", err)
	}
	if _, err := shown.Unlock(stranger); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("he can open the volume: %v", err)
	}
}

// TestRestoreMembers restores masters from a backup that is older than the last change of the key.
func TestRestoreMembers(t *testing.T) { inVirtualTime(t, testRestoreMembers) }

func testRestoreMembers(t *testing.T) {
	m, k, owner := startWithVolume(t)
	leaver, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	if k, err = k.AddSlot(owner, "leaver", leaver.Recipient(), leaver.MemberKey()); err != nil {
		t.Fatal(err)
	}
	boss := newMount(t, m)
	boss.helloAs(owner)
	boss.must(putKeyring(k))
	var file bytes.Buffer
	if err := admin.Backup(m.self, &file); err != nil {
		t.Fatal(err)
	}
	c := testConfig(t)
	c.ID = "master-1"
	if c.Keyring, err = k.Rotate(owner, k.Slots()[1].ID); err != nil {
		t.Fatal(err)
	}
	if err := Restore(c, owner, &file); err != nil {
		t.Fatal(err)
	}
	again, _ := start(t, c)
	if d := newMount(t, again).helloAs(leaver); d.Kind != uint32(lcfs.Unauthenticated) {
		t.Errorf("who was taken out gets %v", d)
	}
	if d := newMount(t, again).helloAs(owner); d.Kind != 0 {
		t.Errorf("the owner gets %v", d)
	}
}

// hasLastMount reports whether it is noted that a member has mounted the volume.
func hasLastMount(m *Master, id *keys.Identity) (yes bool) {
	member, _ := id.Sign(keys.Claim{})
	m.self.State.View(func(v *state.View) { _, yes = v.LastMount([32]byte(member)) })
	return yes
}

// TestVisitNotedLater goes on with a session whose member the log has not recorded.
func TestVisitNotedLater(t *testing.T) { inVirtualTime(t, testVisitNotedLater) }

func testVisitNotedLater(t *testing.T) {
	m, _, owner := startWithVolume(t)
	f := newMount(t, m)
	f.helloAs(owner)
	harness.Await(t, "the record of the mount", func() bool { return hasLastMount(m, owner) })
	member, _ := owner.Sign(keys.Claim{})
	if _, err := m.leading.Load().settle(&state.LastMount{MemberKey: [32]byte(member)}); err != nil {
		t.Fatal(err)
	}
	f.helloAs(owner)
	harness.Await(t, "the record of a session that goes on", func() bool { return hasLastMount(m, owner) })
}

// TestAway takes out a member who has used two machines, one of them together with somebody who
// stays. None of them is connected.
func TestAway(t *testing.T) { inVirtualTime(t, testAway) }

func testAway(t *testing.T) {
	m, k, owner := startWithVolume(t)
	stays, k := inviteMember(t, m, k, owner)
	leaves, k := inviteMember(t, m, k, owner)
	again, k := inviteMember(t, m, k, owner)
	l := m.leading.Load()
	must := func(c state.Command) {
		t.Helper()
		if _, err := l.settle(c); err != nil {
			t.Fatal(err)
		}
	}
	const shared, his = "client-0000000000000001", "client-0000000000000002"
	sessions := map[string]lcfs.SessionID{}
	for _, machine := range []string{shared, his} {
		sessions[machine] = lcfs.NewSessionID()
		must(&state.BeginSession{Session: state.Session{SID: sessions[machine], Client: machine}})
	}
	for id, machine := range map[*keys.Identity]string{stays: shared, leaves: shared, again: his} {
		member, _ := id.Sign(keys.Claim{})
		must(&state.LastMount{MemberKey: [32]byte(member), Client: machine, At: 1})
	}
	boss := newMount(t, m)
	boss.helloAs(owner)
	next, err := k.Rotate(owner, k.Slots()[2].ID, k.Slots()[3].ID)
	if err != nil {
		t.Fatal(err)
	}
	boss.must(putKeyring(next))
	harness.Await(t, "the removed member to be forgotten", func() bool {
		return !hasLastMount(m, leaves) &&
			!hasLastMount(m, again)
	})
	for machine, want := range map[string]bool{shared: true, his: false} {
		var lives bool
		m.self.State.View(func(v *state.View) { _, lives = v.Session(sessions[machine]) })
		if lives != want {
			t.Errorf("the session on the machine %q goes on: %v", machine, lives)
		}
		if belongs := m.gate.CheckMember(lcfs.RoleClient, machine) == nil; belongs != want {
			t.Errorf("the machine %q is let in: %v", machine, belongs)
		}
	}
	if !hasLastMount(m, stays) {
		t.Error("who stays is forgotten")
	}
}

// TestRenewalWaits changes the key while a member is away: status says that the end waits for him,
// and not for the machine that made the volume.
func TestRenewalWaits(t *testing.T) { inVirtualTime(t, testRenewalWaits) }

func testRenewalWaits(t *testing.T) {
	m, k, owner := startWithVolume(t)
	boss, away := newMount(t, m), newMount(t, m)
	boss.helloAs(owner)
	away.helloAs(owner)
	away.cancel()
	next, err := k.Rotate(owner)
	if err != nil {
		t.Fatal(err)
	}
	boss.must(putKeyring(next))
	for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		boss.say(&wire.Up{Body: &wire.Up_Members{Members: &wire.Members{}}})
		behind := boss.next().GetMembers().GetBehind()
		s := m.leading.Load().mounts.Of(lcfs.FirstVolume).KeyRenewal(1)
		if s != nil && s.Behind == 1 && behind == 1 && !s.Waits {
			return
		} else if time.Now().After(end) {
			t.Fatalf("%d are behind; status says %+v", behind, s)
		}
	}
}

// TestNotMemberYet asks a master that has joined while another new one still keeps up. It hears
// nothing from the leader yet, but knows where that is.
func TestNotMemberYet(t *testing.T) { inVirtualTime(t, testNotMemberYet) }

func testNotMemberYet(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	var last *Master
	for _, id := range []lcfs.ServerID{"master-2", "master-3"} {
		c := testConfig(t)
		c.ID = id
		token, err := m.CreateToken(lcfs.RoleMaster, time.Minute)
		if err == nil {
			err = Join(t.Context(), c, token)
		}
		if err != nil {
			t.Fatal(err)
		}
		last, _ = start(t, c)
		harness.Await(t, "master-2 to be a member", func() bool { return len(m.self.Node.Members()) == 2 })
	}
	r, err := last.newAdminService(true).Status(t.Context(), &wire.StatusRequest{})
	if err != nil || strings.Contains(string(r.Json), "no master leads") {
		t.Errorf("it says %s, %v", r.GetJson(), err)
	}
}

// TestSnapshotsOfOutsiders has somebody who was taken out of the volume take a snapshot, which
// would keep disks full until another one deletes it. His certificate alone must not be enough.
func TestSnapshotsOfOutsiders(t *testing.T) { inVirtualTime(t, testSnapshotsOfOutsiders) }

func testSnapshotsOfOutsiders(t *testing.T) {
	m, k, owner := startWithVolume(t)
	guest, k := inviteMember(t, m, k, owner)
	boss, leaves := newMount(t, m), newMount(t, m)
	if d := boss.helloAs(owner); d.Kind != 0 {
		t.Fatal(d)
	}
	if d := leaves.helloAs(guest); d.Kind != 0 {
		t.Fatal(d)
	}
	next, err := k.Rotate(owner, k.Slots()[1].ID)
	if err != nil {
		t.Fatal(err)
	}
	boss.must(putKeyring(next))
	leaves.fencedSoon()

	conn, err := memnet.Of(t).DialMaster(m.Addr(), leaves.identity)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = wire.NewAdminClient(conn).TakeSnapshot(t.Context(), &wire.TakeSnapshotRequest{Name: "his"})
	if err = wire.FromStatus(err); err == nil {
		t.Error("he can take snapshots, which stay")
	} else if kind := lcfs.KindOf(err); kind != lcfs.AccessDenied && kind != lcfs.Unauthenticated {
		t.Errorf("he gets %v", err)
	}
}

// TestReader has a member who may only read try to change the volume, whatever his mount says.
func TestReader(t *testing.T) { inVirtualTime(t, testReader) }

func testReader(t *testing.T) {
	m, k, owner := startWithVolume(t)
	reader, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	if k, err = k.AddSlotWith(owner, keys.RightRead, "reader", reader.Recipient(), reader.MemberKey()); err != nil {
		t.Fatal(err)
	}
	boss, f, other := newMount(t, m), newMount(t, m), newMount(t, m)
	boss.helloAs(owner)
	boss.must(putKeyring(k))
	harness.Await(t, "the record of the mount", func() bool { return hasLastMount(m, owner) })
	boss.must(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}) // with its lease
	if d := f.helloAs(reader); d.Kind != 0 {
		t.Fatal(d)
	}
	if _, ok := f.inode(lcfs.RootIno); !ok {
		t.Error("he cannot read")
	}
	for name, c := range map[string]*wire.Command{
		"a commit": commit(&meta.Commit{}), "a keyring": putKeyring(k),
		"a chunk": {Body: &wire.Command_OpenChunk{OpenChunk: &wire.OpenChunk{E: 1}}},
	} {
		if d := f.do(c); d.Kind != uint32(lcfs.NotPermitted) {
			t.Errorf("%s: %v", name, d)
		}
	}
	harness.Await(t, "the record of the mount", func() bool { return hasLastMount(m, reader) })
	for name, c := range map[string]struct {
		by   *fakeMount
		want lcfs.Kind
	}{"reader": {f, lcfs.AccessDenied}, "one that has not mounted": {other, lcfs.AccessDenied}, "owner": {boss, 0}} {
		var err error
		m.self.State.View(func(v *state.View) { err = admin.CheckWriter(v, c.by.identity.ID) })
		if lcfs.KindOf(err) != c.want {
			t.Errorf("a snapshot by the %s: %v", name, err)
		}
	}
}
