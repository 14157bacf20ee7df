package master

import (
	"errors"
	"testing"

	"lcfs/master/internal/access"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// joinedMachine is a machine of 'lcfs cluster join' with a chunkserver.
type joinedMachine struct {
	token  pki.Token
	server *pki.Identity
	*fakeMount
}

// joinMachine enrols a machine in the given order of roles.
func joinMachine(t *testing.T, m *Master, roles ...lcfs.Role) *joinedMachine {
	t.Helper()
	j := &joinedMachine{token: sharedToken(t, m, lcfs.RoleMachine, 1),
		fakeMount: newMountAs(t, m, nil)}
	j.token.Seat = pki.NewTokenSecret()
	for _, role := range roles {
		identity, _, err := memnet.Of(t).Enrol(t.Context(), j.token, role, "", "", "")
		if err != nil {
			t.Fatal(err)
		}
		if role == lcfs.RoleClient {
			j.identity = identity
		} else {
			j.server = identity
		}
	}
	return j
}

func (j *joinedMachine) drain(t *testing.T, m *Master) {
	t.Helper()
	err := m.leading.Load().admin.Drain(t.Context(), lcfs.ServerID(j.server.ID),
		func(*wire.DrainProgress) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
}

func awaitLastMount(t *testing.T, m *Master, f *fakeMount) {
	t.Helper()
	harness.Await(t, "the masters to record the mount", func() (recorded bool) {
		m.self.State.View(func(v *state.View) { recorded = access.MountedLast(v, f.identity.ID) })
		return recorded
	})
}

func dialAdminAs(t *testing.T, m *Master, identity *pki.Identity) wire.AdminClient {
	t.Helper()
	conn, err := memnet.Of(t).DialMaster(m.Addr(), identity)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return wire.NewAdminClient(conn)
}

// A drain takes the machine's token and its keyless client, but ends no mount.
func TestDrainTakesRights(t *testing.T) { inVirtualTime(t, testDrainTakesRights) }

func testDrainTakesRights(t *testing.T) {
	m, _, owner := startWithVolume(t)
	for _, roles := range [][]lcfs.Role{
		{lcfs.RoleChunkserver, lcfs.RoleClient}, {lcfs.RoleClient, lcfs.RoleChunkserver},
	} {
		j := joinMachine(t, m, roles...)
		j.drain(t, m)
		if err := m.gate.CheckMember(lcfs.RoleClient, j.identity.ID); !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("%v: the machine's client: %v", roles, err)
		}
	}
	mounting := joinMachine(t, m, lcfs.RoleChunkserver, lcfs.RoleClient)
	for _, f := range []*fakeMount{mounting.fakeMount, newMount(t, m)} { // the member's last mount is elsewhere
		f.helloAs(owner)
		awaitLastMount(t, m, f)
	}
	mounting.drain(t, m)
	if err := m.gate.CheckMember(lcfs.RoleClient, mounting.identity.ID); err != nil {
		t.Errorf("a machine with a mount: %v", err)
	}
	_, _, err := memnet.Of(t).Enrol(t.Context(), mounting.token, lcfs.RoleMaster, "", "", "")
	if !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("the machine comes back as a master: %v", err)
	}
}

// The machine that has made the volume has a key, although it has never mounted. So has a machine
// whose member has mounted elsewhere since. Both keep their rights until that key is removed.
func TestMachineWithKeyAndNoMount(t *testing.T) { inVirtualTime(t, testMachineWithKeyAndNoMount) }

func testMachineWithKeyAndNoMount(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	owner, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	k, err := keys.Format(owner, keys.DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	roles := []lcfs.Role{lcfs.RoleChunkserver, lcfs.RoleClient}
	first, second, pretender := joinMachine(t, m, roles...), joinMachine(t, m, roles...), joinMachine(t, m, roles...)
	end := &wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}
	stranger, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	pretender.helloAs(stranger) // any key gets a session while there is no volume
	pretender.do(end)
	first.helloAs(owner)
	first.must(putKeyring(k))
	first.must(commit(&meta.Commit{Inodes: []meta.Inode{{Ino: lcfs.RootIno, FID: k.RootFID(),
		Mode: meta.TypeDir | 0o755, V: 1, Parent: lcfs.RootIno, ParentFID: k.RootFID(), Auth: []byte("auth")}}}))
	first.do(end)
	guest, k := inviteMember(t, m, k, owner)
	for _, f := range []*fakeMount{second.fakeMount, newMount(t, m)} {
		f.helloAs(guest)
		awaitLastMount(t, m, f)
		f.do(end)
	}
	take := func(j *joinedMachine, name string) error {
		_, err := dialAdminAs(t, m, j.identity).TakeSnapshot(t.Context(), &wire.TakeSnapshotRequest{Name: name})
		return wire.FromStatus(err)
	}
	for name, j := range map[string]*joinedMachine{"first": first, "second": second, "pretender": pretender} {
		j.drain(t, m)
		if err := take(j, name); (err == nil) != (j != pretender) {
			t.Errorf("a snapshot of the %s machine after a drain: %v", name, err)
		}
	}
	if k, err = k.Rotate(owner, k.Slots()[1].ID); err != nil {
		t.Fatal(err)
	}
	boss := newMount(t, m)
	boss.helloAs(owner)
	boss.must(putKeyring(k))
	if err := take(second, "later"); !errors.Is(err, lcfs.AccessDenied) {
		t.Errorf("a snapshot with a removed key: %v", err)
	}
}

// A machine with two servers loses its keyless client with the second.
func TestClientLeavesWithLastServer(t *testing.T) { inVirtualTime(t, testClientLeavesWithLastServer) }

func testClientLeavesWithLastServer(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	for _, order := range [][]lcfs.Role{
		{lcfs.RoleChunkserver, lcfs.RoleMaster}, {lcfs.RoleMaster, lcfs.RoleChunkserver},
	} {
		token, names := sharedToken(t, m, lcfs.RoleMachine, 1), map[lcfs.Role]string{}
		for _, role := range append(order, lcfs.RoleClient) {
			var err error
			if names[role], err = enrolSeat(t, token, 1, role); err != nil {
				t.Fatal(err)
			}
		}
		for i, role := range order {
			(&joinedMachine{server: &pki.Identity{ID: names[role]}}).drain(t, m)
			if err := m.gate.CheckMember(lcfs.RoleClient, names[lcfs.RoleClient]); (err == nil) != (i == 0) {
				t.Errorf("%v: the client after the drain of the %s: %v", order, role, err)
			}
		}
	}
}

// A server's machine takes snapshots only with a key, and sees nothing once its client is shut out.
func TestRightsOfServersMachine(t *testing.T) { inVirtualTime(t, testRightsOfServersMachine) }

func testRightsOfServersMachine(t *testing.T) {
	m, _, owner := startWithVolume(t)
	j := joinMachine(t, m, lcfs.RoleChunkserver, lcfs.RoleClient)
	asServer, asClient := dialAdminAs(t, m, j.server), dialAdminAs(t, m, j.identity)
	take := func(c wire.AdminClient) error {
		_, err := c.TakeSnapshot(t.Context(), &wire.TakeSnapshotRequest{})
		return wire.FromStatus(err)
	}
	look := func() []error {
		_, status := asServer.Status(t.Context(), &wire.StatusRequest{})
		_, events := asServer.Events(t.Context(), &wire.EventsRequest{})
		_, list := asServer.ListSnapshots(t.Context(), &wire.ListSnapshotsRequest{})
		return []error{status, events, list}
	}
	if err := take(asClient); !errors.Is(err, lcfs.AccessDenied) {
		t.Errorf("a snapshot of the client without a key: %v", err)
	}
	j.helloAs(owner)
	if err := take(asClient); err != nil {
		t.Errorf("a snapshot of the client with a key: %v", err)
	}
	if err := take(asServer); !errors.Is(err, lcfs.AccessDenied) {
		t.Errorf("a snapshot of the chunkserver: %v", err)
	}
	if err := errors.Join(look()...); err != nil {
		t.Error(err)
	}
	if !m.leading.Load().admin.RefuseMachine(j.identity.ID) {
		t.Fatal("the machine is not shut out")
	}
	for i, err := range look() {
		if !errors.Is(wire.FromStatus(err), lcfs.AccessDenied) {
			t.Errorf("call %d of the chunkserver: %v", i, err)
		}
	}
	if err := m.gate.CheckMember(lcfs.RoleChunkserver, j.server.ID); err != nil {
		t.Errorf("the chunkserver cannot serve: %v", err)
	}
}

func TestSeatOfClientThatMounted(t *testing.T) { inVirtualTime(t, testSeatOfClientThatMounted) }

func testSeatOfClientThatMounted(t *testing.T) {
	m, _, owner := startWithVolume(t)
	j := joinMachine(t, m, lcfs.RoleClient, lcfs.RoleClient) // the first answer was lost
	plain := newMount(t, m)                                  // a session that names no member leaves no other record
	token := sharedToken(t, m, lcfs.RoleClient, 2)
	token.Seat = [16]byte{1}
	var err error
	if plain.identity, _, err = memnet.Of(t).Enrol(t.Context(), token, lcfs.RoleClient, "", "", ""); err != nil {
		t.Fatal(err)
	}
	plain.connect(&wire.Hello{})
	if name, err := enrolSeat(t, token, 1, lcfs.RoleClient); !errors.Is(err, lcfs.Exist) {
		t.Errorf("another certificate during a session: %q, %v", name, err)
	}
	j.helloAs(owner)
	awaitLastMount(t, m, j.fakeMount)
	j.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	_, _, err = memnet.Of(t).Enrol(t.Context(), j.token, lcfs.RoleClient, "", "", "")
	if !errors.Is(err, lcfs.Exist) {
		t.Errorf("another certificate after a mount: %v", err)
	}
}

func TestNamesOfClientsAreReserved(t *testing.T) { inVirtualTime(t, testNamesOfClientsAreReserved) }

func testNamesOfClientsAreReserved(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	laptop, token := join(t, m, lcfs.RoleClient, "").ID, sharedToken(t, m, lcfs.RoleMachine, 1)
	for _, role := range []lcfs.Role{lcfs.RoleMaster, lcfs.RoleChunkserver} {
		if _, _, err := memnet.Of(t).Enrol(t.Context(), token, role, laptop, "", ""); !errors.Is(err, lcfs.Invalid) {
			t.Errorf("a %s joins as %s: %v", role, laptop, err)
		}
	}
}
