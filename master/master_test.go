package master

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

func TestEnrolment(t *testing.T) { inVirtualTime(t, testEnrolment) }

func testEnrolment(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	other, _ := startNew(t, testConfig(t))
	token := func(m *Master, role lcfs.Role) pki.Token {
		text, err := m.CreateToken(role, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		token, err := pki.ParseToken(text)
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	enrol := func(token pki.Token, role lcfs.Role, id string) error {
		_, _, err := memnet.Of(t).Enrol(t.Context(), token, role, id, "", "")
		return err
	}
	good := token(m, lcfs.RoleChunkserver)
	if err := enrol(good, lcfs.RoleChunkserver, "cs-1"); err != nil {
		t.Fatal(err)
	}
	if err := enrol(good, lcfs.RoleChunkserver, "cs-2"); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("used token: %v", err)
	}
	again := token(m, lcfs.RoleChunkserver)
	if err := enrol(again, lcfs.RoleChunkserver, "cs-1"); !errors.Is(err, lcfs.Exist) {
		t.Errorf("a name that is taken: %v", err)
	}
	lying := token(m, lcfs.RoleClient)
	lying.Role = lcfs.RoleChunkserver
	if err := enrol(lying, lcfs.RoleChunkserver, "cs-3"); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("token of another role: %v", err)
	}
	foreign := token(other, lcfs.RoleClient)
	foreign.Masters = []string{m.Addr()}
	if err := enrol(foreign, lcfs.RoleClient, ""); err == nil {
		t.Error("a token led to another cluster")
	}
	unknown := token(other, lcfs.RoleClient)
	unknown.Masters, unknown.CAFingerprint, unknown.CID = []string{m.Addr()}, good.CAFingerprint, good.CID
	if err := enrol(unknown, lcfs.RoleClient, ""); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("another cluster's token: %v", err)
	}
	brief, err := m.CreateToken(lcfs.RoleClient, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	expired, err := pki.ParseToken(brief)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Until(expired.Expiry) + 1100*time.Millisecond)
	expired.Expiry = time.Now().Add(time.Hour) // so that it is the master that refuses
	if err := enrol(expired, lcfs.RoleClient, ""); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("expired token: %v", err)
	}
}

func TestDirectory(t *testing.T) { inVirtualTime(t, testDirectory) }

func testDirectory(t *testing.T) {
	c := testConfig(t)
	if err := Run(t.Context(), c, nil); !errors.Is(err, lcfs.NotFound) {
		t.Errorf("run without a master: %v", err)
	}
	m, stop := startNew(t, c)
	cid := m.CID()
	if err := Init(t.Context(), c); !errors.Is(err, lcfs.Busy) {
		t.Errorf("init while it runs: %v", err)
	}
	if err := Run(t.Context(), c, nil); !errors.Is(err, lcfs.Busy) {
		t.Errorf("run twice: %v", err)
	}
	stop()
	if err := Init(t.Context(), c); !errors.Is(err, lcfs.Exist) {
		t.Errorf("init over a master: %v", err)
	}
	named := c
	named.ID = "master-9"
	if err := Run(t.Context(), named, nil); !errors.Is(err, lcfs.Invalid) {
		t.Errorf("run as another master: %v", err)
	}
	if m, stop := start(t, c); m.CID() != cid {
		t.Error("another cluster after a restart")
	} else {
		stop()
	}
	version := filepath.Join(c.Dir, "VERSION")
	if err := os.WriteFile(version, []byte("lcfs master 2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Run(t.Context(), c, nil); !errors.Is(err, lcfs.VersionMismatch) {
		t.Errorf("newer format: %v", err)
	}
	foreign := testConfig(t)
	if err := os.MkdirAll(foreign.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(foreign.Dir, "thesis.tex"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Init(t.Context(), foreign); !errors.Is(err, lcfs.Exist) {
		t.Errorf("init among other files: %v", err)
	}
}

func TestAdmin(t *testing.T) { inVirtualTime(t, testAdmin) }

func testAdmin(t *testing.T) {
	c := testConfig(t)
	m, _ := startNew(t, c)
	conn, err := memnet.Of(t).DialControlSocket(filepath.Join(c.Dir, client.ControlSocket))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	local := wire.NewAdminClient(conn)
	if _, err := local.Set(t.Context(), &wire.SetRequest{Values: map[string]string{"replicas": "1"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := local.Set(t.Context(), &wire.SetRequest{Values: map[string]string{"replicas": "0"}}); !errors.Is(
		wire.FromStatus(err), lcfs.Invalid) {
		t.Errorf("no replicas: %v", err)
	}
	newServer(t, m, "cs-1", 1)
	f := newMount(t, m)
	f.connect(&wire.Hello{})

	remote, err := memnet.Of(t).DialMaster(m.Addr(), f.identity)
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	if _, err := wire.NewAdminClient(remote).CreateToken(t.Context(),
		&wire.CreateTokenRequest{Role: 1, Ttl: 1e10}); !errors.Is(wire.FromStatus(err), lcfs.AccessDenied) {
		t.Errorf("a client makes tokens: %v", err)
	}
	reply, err := wire.NewAdminClient(remote).Status(t.Context(), &wire.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var s status.Cluster
	if err := json.Unmarshal(reply.Json, &s); err != nil {
		t.Fatal(err)
	}
	if s.Health != status.Healthy || len(s.Masters) != 1 || !s.Masters[0].Leader || len(s.Chunkservers) != 1 ||
		s.Chunkservers[0].State != "alive" ||
		len(s.Mounts) != 1 || s.Mounts[0].MountPoint != "/mnt/test" || s.Mounts[0].State != "live" {
		t.Errorf("%s", reply.Json)
	}
	for _, field := range []string{`"under_replicated":0`, `"damaged":0`, `"verified_bytes_total":0`,
		`"addr":"127.0.0.1:1"`} {
		if !strings.Contains(string(reply.Json), field) {
			t.Errorf("no %s in %s", field, reply.Json)
		}
	}
}

// startThree runs three masters. The first one leads until it is stopped.
func startThree(t *testing.T, faults *fault.Set, change ...func(*Config)) (m *Master, stop func(),
	masters map[lcfs.ServerID]*Master) {
	t.Helper()
	first := testConfig(t)
	first.Fault = faults
	for _, f := range change {
		f(&first)
	}
	m, stop = startNew(t, first)
	masters = map[lcfs.ServerID]*Master{m.self.ID: m}
	for _, id := range []lcfs.ServerID{"master-2", "master-3"} {
		c := testConfig(t)
		c.ID = id
		for _, f := range change {
			f(&c)
		}
		token, err := m.CreateToken(lcfs.RoleMaster, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if err := Join(t.Context(), c, token); err != nil {
			t.Fatal(err)
		}
		masters[id], _ = start(t, c)
	}
	harness.Await(t, "three voters", func() bool {
		voters := 0
		for _, m := range m.self.Node.Members() {
			if m.Voter {
				voters++
			}
		}
		return voters == 3
	})
	return m, stop, masters
}

// nextLeader waits until another master leads than the first, which has been stopped.
func nextLeader(t *testing.T, masters map[lcfs.ServerID]*Master) (leader *Master) {
	t.Helper()
	harness.Await(t, "a new leader", func() bool {
		for id, m := range masters {
			if id != "master-1" && m.leading.Load() != nil {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

func TestThreeMasters(t *testing.T) { inVirtualTime(t, testThreeMasters) }

func testThreeMasters(t *testing.T) {
	m, stop, masters := startThree(t, nil)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()

	at := m.self.State.AppliedIndex()
	for id, other := range masters {
		harness.Await(t, string(id)+" to have the same state", func() bool { return other.self.State.AppliedIndex() >= at })
		_, want := m.self.State.Sum(at)
		if _, sum := other.self.State.Sum(at); sum != want || sum == 0 {
			t.Errorf("the state of %s differs", id)
		}
	}

	f.addr = masters["master-2"].Addr()
	if d := f.connect(&wire.Hello{}); d.Kind != uint32(lcfs.Unavailable) || !strings.Contains(d.Error, "master-1") {
		t.Fatalf("a follower answers %v", d)
	} else if got := d.GetWelcome().GetMasters(); len(got) != 3 || !slices.Contains(got, m.Addr()) {
		t.Errorf("a follower knows the masters %v", got)
	}
	stop()
	leader := nextLeader(t, masters)
	f.addr = leader.Addr()
	f.connect(&wire.Hello{Acked: f.seq})
	if _, ok := f.inode(lcfs.RootIno); !ok {
		t.Error("the root is gone with the leader")
	}
	removeMaster(t, leader, "master-1")
}

// TestMasterMoves has a master tell another address: all who would look for it there learn that.
func TestMasterMoves(t *testing.T) { inVirtualTime(t, testMasterMoves) }

func testMasterMoves(t *testing.T) {
	m, _, masters := startThree(t, nil)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	s := newServer(t, m, "chunkserver-1", 1)
	const addr = "127.0.0.1:2"
	if err := m.leading.Load().registerMaster("master-2",
		&wire.EnrolRequest{Addr: addr, RaftId: masters["master-2"].self.Node.Peer()}); err != nil {
		t.Fatal(err)
	}
	for !slices.Contains(f.awaitUnasked().GetWelcome().GetMasters(), addr) {
	}
	harness.Await(t, "the chunkserver told", func() bool { return slices.Contains(s.attached.Load().GetMasters(), addr) })
	if b, err := m.askStatus(t.Context()); err != nil || !strings.Contains(string(b), `"addr":"`+addr+`"`) {
		t.Errorf("the status is %s, %v", b, err)
	}
}

// TestLeaderWithoutRoom has the disk of the leader's state get full: another master leads.
func TestLeaderWithoutRoom(t *testing.T) { inVirtualTime(t, testLeaderWithoutRoom) }

func testLeaderWithoutRoom(t *testing.T) {
	faults := new(fault.Set)
	m, _, masters := startThree(t, faults)
	l := m.leading.Load()
	for i := range 5 { // then there is room again
		faults.Fail("state.checkpoint", faults.Hits("state.checkpoint")+i+1, &fs.PathError{Op: "write", Path: "state",
			Err: syscall.ENOSPC})
	}
	if _, err := l.settle(&state.CloseChunk{Chunk: 1}); err != nil { // something to write
		t.Fatal(err)
	}
	harness.Await(t, "another leader", func() bool { return m.leading.Load() == nil })
	nextLeader(t, masters)
	harness.Await(t, "room", func() bool { return !m.self.State.IsFull() })
}

// TestStopped stops a master as a signal does, whose context has a reason.
func TestStopped(t *testing.T) { inVirtualTime(t, testStopped) }

func testStopped(t *testing.T) {
	c := testConfig(t)
	if err := Init(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	if err := Run(ctx, c, func(*Master) { cancel(errors.New("terminated")) }); err != nil {
		t.Errorf("a master that was told to stop: %v", err)
	}
}

// removeMaster takes out a master that is lost. The leader cannot go that way.
func removeMaster(t *testing.T, leader *Master, lost lcfs.ServerID) {
	t.Helper()
	progress := func(*wire.DrainProgress) error { return nil }
	if err := leader.leading.Load().admin.Drain(t.Context(), lost, progress); err != nil {
		t.Fatal(err)
	}
	if members := leader.self.Node.Members(); len(members) != 2 { // at once: its data may be removed now
		t.Errorf("the members are still %v", members)
	}
}

// TestDeadJoiner: a master that dies as soon as it has registered does not keep the next one from
// voting, and can be drained.
func TestDeadJoiner(t *testing.T) { inVirtualTime(t, testDeadJoiner) }

func testDeadJoiner(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	join := func(id lcfs.ServerID) Config {
		t.Helper()
		c := testConfig(t)
		c.ID = id
		token, err := m.CreateToken(lcfs.RoleMaster, time.Minute)
		if err == nil {
			err = Join(t.Context(), c, token)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	dead := join("master-2")
	ctx, cancel := context.WithCancel(t.Context())
	if err := Run(ctx, dead, func(*Master) { cancel() }); err != nil {
		t.Fatal(err)
	}
	second, _ := start(t, join("master-3"))
	harness.Await(t, "master-3 to vote", func() bool { return m.self.Votes(second.self.Node.Peer()) })
	removeMaster(t, m, dead.ID)
}
