package pki

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
)

// serveName accepts until l ends and answers each connection with name.
func serveName(l net.Listener, name string) (ended chan error) {
	ended = make(chan error, 1)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				ended <- err
				return
			}
			io.WriteString(conn, name)
			conn.Close()
		}
	}()
	return ended
}

func TestSplitReportsFailure(t *testing.T) {
	l := failing{failure: errors.New("device gone")}
	grpc, raft := Split(l, &tls.Config{})
	for _, half := range []net.Listener{grpc, raft} {
		if _, err := half.Accept(); !errors.Is(err, l.failure) {
			t.Error(err)
		}
	}
	grpc.Close()
	raft.Close()
}

type failing struct{ failure error }

func (f failing) Accept() (net.Conn, error) { return nil, f.failure }
func (f failing) Close() error              { return nil }
func (f failing) Addr() net.Addr            { return &net.TCPAddr{} }

type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if conn := <-p; conn != nil {
		return conn, nil
	}
	return nil, net.ErrClosed
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

// TestSplitEnds holds that a connection ends that nobody takes, as its client may have gone, and
// that of a stranger who does not read what he asked for.
func TestSplitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newTestCA(t)
		l := make(pipes)
		grpc, raft, enrol := SplitEnrol(l, newIdentity(t, ca, lcfs.RoleMaster, "m-1").ServerTLSEnrol())
		greet := func(cfg *tls.Config) *tls.Conn {
			near, far := net.Pipe()
			l <- near
			conn := tls.Client(far, cfg)
			if err := conn.Handshake(); err != nil {
				t.Fatal(err)
			}
			return conn
		}
		began := time.Now()
		known := greet(newIdentity(t, ca, lcfs.RoleClient, "x").ClientTLS(lcfs.RoleMaster, ""))
		if _, err := known.Read(make([]byte, 1)); err == nil || time.Since(began) != strangerLife {
			t.Errorf("nobody takes it, and it ends after %v: %v", time.Since(began), err)
		}
		began = time.Now()
		stranger := greet(EnrolTLS(ca.Fingerprint()))
		go func() { _, _ = stranger.Write([]byte{1}) }()
		conn, err := enrol.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Error(err)
		}
		if _, err := conn.Write([]byte{1}); err == nil || time.Since(began) != strangerLife {
			t.Errorf("he does not read, and his connection ends after %v: %v", time.Since(began), err)
		}
		grpc.Close()
		raft.Close()
		enrol.Close()
	})
}
