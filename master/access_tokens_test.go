package master

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

func sharedToken(t *testing.T, m *Master, role lcfs.Role, uses int) pki.Token {
	t.Helper()
	text, err := m.leading.Load().issuer.CreateToken(lcfs.FirstVolume, role, time.Hour, uses)
	if err != nil {
		t.Fatal(err)
	}
	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// enrolSeat enrols the machine with this number, and returns its name.
func enrolSeat(t *testing.T, token pki.Token, machine byte, role lcfs.Role) (string, error) {
	token.Seat = [16]byte{machine}
	identity, _, err := memnet.Of(t).Enrol(t.Context(), token, role, "", "", "")
	if err != nil {
		return "", err
	}
	return identity.ID, nil
}

func TestSharedToken(t *testing.T) { inVirtualTime(t, testSharedToken) }

func testSharedToken(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	want := func(token pki.Token, machine byte, role lcfs.Role, name string) string {
		t.Helper()
		got, err := enrolSeat(t, token, machine, role)
		if err != nil || !strings.HasPrefix(got, name) {
			t.Fatalf("machine %d as %s: %q, %v; want %s", machine, role, got, err, name)
		}
		return got
	}
	refused := func(why string, token pki.Token, machine byte, role lcfs.Role, kind lcfs.Kind) {
		t.Helper()
		if got, err := enrolSeat(t, token, machine, role); !errors.Is(err, kind) {
			t.Errorf("%s: %q, %v", why, got, err)
		}
	}
	token := sharedToken(t, m, lcfs.RoleMachine, 3)
	for range 2 { // the second time is a repetition after a lost answer
		want(token, 1, lcfs.RoleMaster, "master-2")
		want(token, 1, lcfs.RoleChunkserver, "chunkserver-1")
		want(token, 2, lcfs.RoleMaster, "master-3")
	}
	mounts := want(token, 1, lcfs.RoleClient, pki.MachinePrefix)
	want(token, 1, lcfs.RoleClient, mounts)
	refused("a fourth master", token, 3, lcfs.RoleMaster, lcfs.Limit)
	want(token, 3, lcfs.RoleChunkserver, "chunkserver-2")
	refused("a fourth machine", token, 4, lcfs.RoleClient, lcfs.Unauthenticated)

	l := m.leading.Load()
	row, _ := m.self.Server("chunkserver-1")
	row.State = state.ServerDead
	if _, err := l.term.Propose(&state.PutServer{Server: row}); err != nil {
		t.Fatal(err)
	}
	refused("a second certificate for a server that has served", token, 1, lcfs.RoleChunkserver, lcfs.Exist)

	if err := l.admin.Dismiss("master-3"); err != nil {
		t.Fatal(err)
	}
	want(token, 2, lcfs.RoleMaster, "master-4")

	if n, err := l.issuer.RevokeTokens(); n != 1 || err != nil {
		t.Errorf("revoked %d tokens: %v", n, err)
	}
	refused("a revoked token", token, 3, lcfs.RoleClient, lcfs.Unauthenticated)
	want(sharedToken(t, m, lcfs.RoleMachine, 1), 3, lcfs.RoleChunkserver, "chunkserver-2")

	clients := sharedToken(t, m, lcfs.RoleClient, 2)
	clients.Role = lcfs.RoleMachine
	refused("a token that claims more roles", clients, 5, lcfs.RoleChunkserver, lcfs.Unauthenticated)
}

func TestTokenUsesAtOnce(t *testing.T) { inVirtualTime(t, testTokenUsesAtOnce) }

func testTokenUsesAtOnce(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	token := sharedToken(t, m, lcfs.RoleChunkserver, 3)
	names := make([]string, 8)
	var all sync.WaitGroup
	for i := range names {
		all.Go(func() { names[i], _ = enrolSeat(t, token, byte(i+1), lcfs.RoleChunkserver) })
	}
	all.Wait()
	slices.Sort(names)
	if got := strings.TrimSpace(strings.Join(names, " ")); got != "chunkserver-1 chunkserver-2 chunkserver-3" {
		t.Errorf("eight machines with three uses got %q", got)
	}
}

// The options of a token go with the token.
func TestSeatsAreForgotten(t *testing.T) { inVirtualTime(t, testSeatsAreForgotten) }

func testSeatsAreForgotten(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	for machine := range byte(3) {
		if _, err := m.leading.Load().issuer.RevokeTokens(); err != nil {
			t.Fatal(err)
		}
		if _, err := enrolSeat(t, sharedToken(t, m, lcfs.RoleMachine, 1), machine+1, lcfs.RoleClient); err != nil {
			t.Fatal(err)
		}
	}
	m.self.State.View(func(v *state.View) {
		if seats, uses := v.Options("seat/"), v.Options("uses/"); len(seats) != 1 || len(uses) != 1 {
			t.Errorf("one token leaves %v and %v", seats, uses)
		}
	})
}

// The client of a server's machine goes with the server, and so does the token that it knows.
func TestRemoveMachine(t *testing.T) { inVirtualTime(t, testRemoveMachine) }

func testRemoveMachine(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	token := sharedToken(t, m, lcfs.RoleMachine, 10)
	server, err1 := enrolSeat(t, token, 1, lcfs.RoleChunkserver)
	mounts, err2 := enrolSeat(t, token, 1, lcfs.RoleClient)
	if err := errors.Join(err1, err2, m.gate.CheckMember(lcfs.RoleClient, mounts)); err != nil {
		t.Fatal(err)
	}
	if _, err := m.leading.Load().admin.Remove(t.Context(), lcfs.ServerID(server), false); err != nil {
		t.Fatal(err)
	}
	if err := m.gate.CheckMember(lcfs.RoleClient, mounts); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("the machine's client: %v", err)
	}
	if name, err := enrolSeat(t, token, 2, lcfs.RoleMaster); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("the machine comes back as %q: %v", name, err)
	}
}

func TestPrecheck(t *testing.T) { inVirtualTime(t, testPrecheck) }

func testPrecheck(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	open, err := memnet.Of(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	probe := []string{open.Addr().String(), freeAddress(t)}
	token := sharedToken(t, m, lcfs.RoleMachine, 1)
	r, err := memnet.Of(t).Precheck(t.Context(), token, probe)
	if err != nil || !slices.Equal(r.Unreachable, probe[1:]) || !r.TakesMaster || len(r.Servers) != 1 {
		t.Fatalf("%v, %v", r, err)
	}
	if _, err := enrolSeat(t, token, 1, lcfs.RoleClient); err != nil {
		t.Errorf("the check has used the token: %v", err)
	}
	if _, err := memnet.Of(t).Precheck(t.Context(), token, probe); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("a token that is used up: %v", err)
	}
	_, err = memnet.Of(t).Precheck(t.Context(), sharedToken(t, m, lcfs.RoleClient, 1), probe)
	if !errors.Is(err, lcfs.Invalid) {
		t.Errorf("a client has the master connect to its addresses: %v", err)
	}
}

// joinPaired starts a master that joins with a token of lcfs.RoleMachine, and waits until it
// follows.
func joinPaired(t *testing.T, first *Master, token pki.Token) (m *Master, stop func()) {
	t.Helper()
	c := testConfig(t)
	c.ID = ""
	if err := Join(t.Context(), c, token.String()); err != nil {
		t.Fatal(err)
	}
	m, stop = start(t, c)
	harness.Await(t, "the master to follow", func() bool { return first.self.IsMember(m.self.ID) })
	return m, stop
}

// startPair returns a first master and a second one that has had the time to get a vote.
func startPair(t *testing.T) (first, second *Master, token pki.Token) {
	t.Helper()
	first, _ = startNew(t, testConfig(t))
	token = sharedToken(t, first, lcfs.RoleMachine, 10)
	second, _ = joinPaired(t, first, token)
	for range 50 { // five times as long as a master has to keep up
		if time.Sleep(time.Second); first.self.Voters() != 1 {
			t.Fatal("the second master votes without a third")
		}
	}
	return first, second, token
}

func TestSecondMasterAwaitsThird(t *testing.T) { inVirtualTime(t, testSecondMasterAwaitsThird) }

func testSecondMasterAwaitsThird(t *testing.T) {
	first, _, token := startPair(t)
	s := first.leading.Load().reporter.Status()
	if r := s.Reasons[len(s.Reasons)-1]; !strings.Contains(r.What, "master-2") || !strings.Contains(r.What, "third") {
		t.Errorf("the status says %v", s.Reasons)
	}
	joinPaired(t, first, token)
	harness.Await(t, "three voters", func() bool { return first.self.Voters() == 3 })
}

// The only voter can be drained although its successor awaits a third. The token stays good,
// although it names no master that leads.
func TestDrainBeforeThird(t *testing.T) { inVirtualTime(t, testDrainBeforeThird) }

func testDrainBeforeThird(t *testing.T) {
	first, second, token := startPair(t)
	begun := false
	err := first.leading.Load().admin.Drain(t.Context(), first.self.ID,
		func(*wire.DrainProgress) error { begun = true; return nil })
	if !begun || !errors.Is(err, lcfs.Unavailable) {
		t.Fatalf("the drain has begun: %v; the leader steps down: %v", begun, err)
	}
	harness.Await(t, "the second master to lead", func() bool { return second.leading.Load() != nil })
	if _, err := enrolSeat(t, token, 1, lcfs.RoleChunkserver); err != nil {
		t.Error(err)
	}
}

// While the second and the third master catch up, the status asks for no further machine.
func TestThirdIsThere(t *testing.T) { inVirtualTime(t, testThirdIsThere) }

func testThirdIsThere(t *testing.T) {
	first, _ := startNew(t, testConfig(t))
	token := sharedToken(t, first, lcfs.RoleMachine, 2)
	joinPaired(t, first, token)
	joinPaired(t, first, token)
	var s *status.Cluster
	harness.Await(t, "three masters to answer", func() bool {
		s = statusAt(t, first)
		return len(s.Masters) == 3 && !slices.ContainsFunc(s.Masters, func(m status.Master) bool { return !m.Alive })
	})
	for _, m := range s.Masters[1:] {
		if m.AwaitsThird || m.Votes {
			t.Errorf("%s: awaits a third: %v, votes: %v", m.ID, m.AwaitsThird, m.Votes)
		}
	}
}
