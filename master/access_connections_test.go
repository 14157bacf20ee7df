package master

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// markLeft has the log say that a server has left, as at the end of a drain.
func markLeft(t *testing.T, l *leader, id lcfs.ServerID) {
	t.Helper()
	var row state.Server
	l.term.View(func(v *state.View) { row, _ = v.Server(id) })
	row.State = state.ServerLeft
	if _, err := l.settle(&state.PutServer{Server: row}); err != nil {
		t.Fatal(err)
	}
}

// wantOut fails unless err refuses somebody who has left, and says what to do.
func wantOut(t *testing.T, what string, err error) {
	t.Helper()
	if err = wire.FromStatus(err); !errors.Is(err, lcfs.Unauthenticated) ||
		!strings.Contains(err.Error(), "lcfs cluster leave") {
		t.Errorf("%s: %v", what, err)
	}
}

// TestMasterThatLeft goes on with the certificate of a master that has left: the masters answer
// neither it nor its part of the consensus, on connections that it had and on new ones.
func TestMasterThatLeft(t *testing.T) { inVirtualTime(t, testMasterThatLeft) }

func testMasterThatLeft(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	old := join(t, m, lcfs.RoleMaster, "master-9")
	dial := func() wire.AdminClient {
		conn, err := memnet.Of(t).DialMaster(m.Addr(), old)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return wire.NewAdminClient(conn)
	}
	token := &wire.CreateTokenRequest{Role: uint32(lcfs.RoleMaster), Ttl: int64(time.Hour)}
	// vote asks for a connection of the consensus, and for one byte of an answer.
	vote := func() *tls.Conn {
		conn, err := dialTLS(t, m.Addr(), old.ClientTLS(lcfs.RoleMaster, "", pki.ProtoRaft))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		peer := m.self.Node.Peer()
		// reading shows it
		_, _ = conn.Write(append([]byte("lcfs-rft\x01r"), append([]byte{byte(len(peer))}, peer...)...))
		_ = conn.SetDeadline(time.Now().Add(patience))
		return conn
	}
	before, voting := dial(), vote()
	if _, err := before.CreateToken(t.Context(), token); err != nil {
		t.Fatal(err)
	}
	answer := make([]byte, 1)
	if _, err := io.ReadFull(voting, answer); err != nil || answer[0] != 1 {
		t.Fatalf("a master gets %v, %v", answer, err)
	}

	markLeft(t, m.leading.Load(), "master-9")
	for what, c := range map[string]wire.AdminClient{"as before": before, "with a new connection": dial()} {
		_, err := c.CreateToken(t.Context(), token)
		wantOut(t, what, err)
	}
	for what, conn := range map[string]*tls.Conn{"as before": voting, "with a new connection": vote()} {
		if _, err := conn.Read(answer); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("its connection to the consensus stays, %s: %v", what, err)
		}
	}
}

// TestNameThatLeft: a chunkserver that has left loses its stream and gets no other, whether it runs
// elsewhere or in the master's process, and nobody else gets its name.
func TestNameThatLeft(t *testing.T) { eachWay(t, testNameThatLeft) }

func testNameThatLeft(t *testing.T, m *Master, network client.Network) {
	old := join(t, m, lcfs.RoleChunkserver, "") // chunkserver-1
	conn, err := network.DialMaster(m.Addr(), old)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// attached gives why the stream ends.
	attached := func(first func()) error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		s, err := wire.NewControlClient(conn).Stream(ctx)
		if err != nil {
			return err
		}
		// reading shows it
		_ = s.Send(reportAttach(&wire.Attach{Boot: 7, Addr: "127.0.0.1:1"}))
		for o, err := s.Recv(); ; o, err = s.Recv() {
			if err != nil {
				return err
			}
			if o.GetAttached() != nil {
				first()
			}
		}
	}
	wantOut(t, "the stream that it has",
		attached(sync.OnceFunc(func() { markLeft(t, m.leading.Load(), lcfs.ServerID(old.ID)) })))
	wantOut(t, "another stream", attached(func() { t.Error("it is attached") }))

	text, err := m.CreateToken(lcfs.RoleChunkserver, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = memnet.Of(t).Enrol(t.Context(), token, lcfs.RoleChunkserver, old.ID, "", "")
	if !errors.Is(err, lcfs.Exist) || !wire.FromMaster(err) {
		t.Errorf("another machine asks for the name: %v", err)
	}
	if again, _, err := memnet.Of(t).Enrol(t.Context(), token, lcfs.RoleChunkserver, "", "", ""); err != nil ||
		again.ID != "chunkserver-2" {
		t.Errorf("another machine asks for a name: %v, %v", again, err)
	}
}

// TestDrainLeader drains the master that leads, from its own machine. Then another one leads
// although the log says that it has left: it does not take itself back, and goes.
func TestDrainLeader(t *testing.T) { inVirtualTime(t, testDrainLeader) }

func testDrainLeader(t *testing.T) {
	m, stop, masters := startThree(t, nil)
	conn, err := memnet.Of(t).DialControlSocket(m.self.Dir.File(client.ControlSocket))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s, err := wire.NewAdminClient(conn).Drain(t.Context(), &wire.DrainRequest{Server: string(m.self.ID)})
	for done := false; err == nil && !done; {
		var p *wire.DrainProgress
		p, err = s.Recv()
		done = p.GetDone()
	}
	if err != nil {
		t.Fatal(wire.FromStatus(err))
	}
	leader := nextLeader(t, masters)
	harness.Await(t, "the first master to be out", func() bool { return len(leader.self.Node.Members()) == 2 })
	stop()

	l := leader.leading.Load()
	markLeft(t, l, leader.self.ID)
	if err := l.recordOwnAddr(); err != nil { // as when it has just been elected
		t.Error(err)
	}
	l.wakeMemberReconciler()
	heir := masters["master-2"]
	if heir == leader {
		heir = masters["master-3"]
	}
	harness.Await(t, "the other master to lead alone", func() bool {
		return heir.leading.Load() != nil &&
			!heir.self.IsMember(leader.self.ID)
	})
	wantOut(t, "it comes back", heir.gate.CheckMember(lcfs.RoleMaster, string(leader.self.ID)))
}
