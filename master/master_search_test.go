package master

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// statusAt returns the status that the operator gets on a master's machine.
func statusAt(t *testing.T, m *Master) *status.Cluster {
	t.Helper()
	s := status.New()
	b, err := m.askStatus(t.Context())
	if err == nil {
		err = json.Unmarshal(b, s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestJoinBehindFirewall has a master join whose port has never been open. Raft has told it
// nothing, and it asks for no votes; only its search for a leader shows that it runs.
func TestJoinBehindFirewall(t *testing.T) { inVirtualTime(t, testJoinBehindFirewall) }

func testJoinBehindFirewall(t *testing.T) {
	c, second := testConfig(t), testConfig(t)
	c.Network.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == second.Listen {
			return nil, errors.New("filtered")
		}
		return memnet.Of(t).Dial(ctx, addr)
	}
	m, _ := startNew(t, c)
	second.ID = "master-2"
	token, err := m.CreateToken(lcfs.RoleMaster, time.Minute)
	if err == nil {
		err = Join(t.Context(), second, token)
	}
	if err != nil {
		t.Fatal(err)
	}
	closed, stop := start(t, second)
	says := func(m *Master, what string) func() bool {
		return func() bool { return strings.Contains(statusAt(t, m).Headline(), what) }
	}
	_, port, _ := net.SplitHostPort(second.Listen)
	for _, m := range []*Master{m, closed} {
		harness.Await(t, "the closed port", says(m, "runs, but the leader cannot connect to its port "+port))
	}
	stop()
	harness.Await(t, "the end of master-2", says(m, "does not run"))
}

// TestNewLeaderKnowsNoChunkserver restarts the only master, and the chunkserver stays away.
func TestNewLeaderKnowsNoChunkserver(t *testing.T) { inVirtualTime(t, testNewLeaderKnowsNoChunkserver) }

func testNewLeaderKnowsNoChunkserver(t *testing.T) {
	c := testConfig(t)
	c.Replicas = 1
	m, stop := startNew(t, c)
	server := prepareServer(t, m, "cs-1")
	port, err := memnet.Of(t).Listen("127.0.0.1:0") // so that no probe finds the server dead
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	server.addr = port.Addr().String()
	server.attach(m, 1)
	stop()
	m, _ = start(t, c)
	s := statusAt(t, m)
	if s.Health == status.Healthy || s.Chunkservers[0].State == status.Alive ||
		!strings.Contains(s.Reasons[0].Remedy+s.Reasons[1].Remedy, `master = "`+m.Addr()) {
		t.Errorf("before the server has reported, the status is %+v", s)
	}
	server.attach(m, 1)
	harness.Await(t, "a healthy cluster", func() bool {
		s := statusAt(t, m)
		return s.Health == status.Healthy && !s.Chunks.Unknown
	})
}

// A master that was taken out while it was down says so, instead of waiting for an election.
func TestRemovedWhileDown(t *testing.T) { inVirtualTime(t, testRemovedWhileDown) }

func testRemovedWhileDown(t *testing.T) {
	first, stop, masters := startThree(t, nil)
	stop()
	delete(masters, first.self.ID)
	if _, err := nextLeader(t, masters).leading.Load().admin.Remove(t.Context(), first.self.ID, false); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, first.cfg, nil) }() // it never gets ready
	defer func() {
		cancel()
		<-ended
	}()
	harness.Await(t, "the master to know that it has left", func() bool {
		conn, err := memnet.Of(t).DialControlSocket(first.self.Dir.File(client.ControlSocket))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		r, _ := wire.NewAdminClient(conn).Status(t.Context(), &wire.StatusRequest{})
		return strings.Contains(string(r.GetJson()), "refuses it (master-1 has left the cluster for good)")
	})
}
