package pki_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/test/harness/memnet"
)

func dialTLS(t *testing.T, addr net.Addr, cfg *tls.Config) (*tls.Conn, error) {
	raw, err := memnet.Of(t).Dial(t.Context(), addr.String())
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, cfg)
	if err := conn.Handshake(); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

func askServerName(t *testing.T, addr net.Addr, cfg *tls.Config) (string, error) {
	conn, err := dialTLS(t, addr, cfg)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	b, err := io.ReadAll(conn)
	return string(b), err
}

func TestSplit(t *testing.T) { memnet.Run(t, testSplit) }

func testSplit(t *testing.T) {
	ca := pki.NewTestCA(t)
	server, client := pki.NewTestIdentity(t, ca, lcfs.RoleMaster, "m-1"), pki.NewTestIdentity(t, ca, lcfs.RoleMaster, "m-2")
	l, err := memnet.Of(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	grpc, raft := pki.Split(l, server.ServerTLS(lcfs.RoleMaster))
	grpcEnded, raftEnded := pki.ServeName(grpc, "grpc"), pki.ServeName(raft, "raft")

	// A silent peer delays no other peer.
	silent, err := memnet.Of(t).Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	for range 3 {
		for proto, want := range map[string]string{pki.ProtoGRPC: "grpc", pki.ProtoRaft: "raft"} {
			got, err := askServerName(t, l.Addr(), client.ClientTLS(lcfs.RoleMaster, "m-1", proto))
			if got != want || err != nil {
				t.Errorf("%s: got %q, %v", proto, got, err)
			}
		}
	}
	if got, _ := askServerName(t, l.Addr(), client.ClientTLS(lcfs.RoleMaster, "", "http/1.1")); got != "" {
		t.Errorf("an unknown protocol got %q", got)
	}
	if got, err := askServerName(t, l.Addr(),
		pki.NewTestIdentity(t, ca, lcfs.RoleClient, "x").ClientTLS(lcfs.RoleMaster, "")); err == nil {
		t.Errorf("a wrong role got %q", got)
	}

	raft.Close()
	if err := <-raftEnded; !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
	if got, err := askServerName(t, l.Addr(), client.ClientTLS(lcfs.RoleMaster, "", pki.ProtoRaft)); err == nil &&
		got != "" {
		t.Errorf("raft is closed and answers %q", got)
	}
	if got, err := askServerName(t, l.Addr(), client.ClientTLS(lcfs.RoleMaster, "")); got != "grpc" || err != nil {
		t.Errorf("grpc after raft has closed: %q, %v", got, err)
	}
	grpc.Close() // waits for everything, the silent one included
	if err := <-grpcEnded; !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
	if _, err := memnet.Of(t).Dial(t.Context(), l.Addr().String()); err == nil {
		t.Error("still listening")
	}
}

// A peer without a certificate may send little, and is disconnected when its time is up.
func TestSplitStrangers(t *testing.T) { memnet.Run(t, testSplitStrangers) }

func testSplitStrangers(t *testing.T) {
	ca := pki.NewTestCA(t)
	server, client := pki.NewTestIdentity(t, ca, lcfs.RoleMaster, "m-1"), pki.NewTestIdentity(t, ca, lcfs.RoleMaster, "m-2")
	l, err := memnet.Of(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	grpc, raft, enrol := pki.SplitEnrol(l, server.ServerTLSEnrol())
	defer grpc.Close()
	defer raft.Close()
	defer enrol.Close()
	for _, c := range []struct {
		from net.Listener
		cfg  *tls.Config
		all  bool
	}{{grpc, client.ClientTLS(lcfs.RoleMaster, ""), true}, {enrol, pki.EnrolTLS(ca.Fingerprint()), false}} {
		go func() {
			conn, err := dialTLS(t, l.Addr(), c.cfg)
			if err == nil {
				_, _ = conn.Write(make([]byte, 2*pki.StrangerBytes))
				conn.Close()
			}
		}()
		conn, err := c.from.Accept()
		if err != nil {
			t.Fatal(err)
		}
		n, err := io.Copy(io.Discard, conn)
		conn.Close()
		if all := n == 2*pki.StrangerBytes && err == nil; all != c.all || n > 2*pki.StrangerBytes || !all &&
			lcfs.KindOf(err) != lcfs.Limit {
			t.Errorf("%d bytes, %v", n, err)
		}
	}
	if conn, err := dialTLS(t, l.Addr(), func() *tls.Config {
		cfg := pki.EnrolTLS(ca.Fingerprint())
		cfg.NextProtos = []string{pki.ProtoRaft}
		return cfg
	}()); err == nil {
		if n, err := conn.Read(make([]byte, 1)); err == nil {
			t.Errorf("raft gives a stranger %d bytes", n)
		}
		conn.Close()
	}
}
