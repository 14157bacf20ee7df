package pki

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
)

// admitStranger lets a peer enter. ended gives the time from then until the server has closed the
// peer's connection.
func admitStranger(s *Strangers) (g *Stranger, far net.Conn, ended func() time.Duration) {
	near, far := net.Pipe()
	g = s.Enter(near)
	began, end := time.Now(), make(chan time.Duration, 1)
	go func() {
		_, _ = io.Copy(io.Discard, far)
		end <- time.Since(began)
	}()
	return g, far, func() time.Duration { return <-end }
}

func TestStrangersEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStrangers(2, 5*time.Second)
		g, _, ended := admitStranger(s)
		if after := ended(); after != 5*time.Second || g.Leave() {
			t.Errorf("ended after %v", after)
		}
		g, far, ended := admitStranger(s)
		if !g.Leave() {
			t.Error("no place")
		}
		time.AfterFunc(time.Minute, func() { far.Close() })
		if after := ended(); after != time.Minute {
			t.Errorf("somebody who is known has gone after %v", after)
		}
	})
}

// A peer that takes all places cannot keep other peers out.
func TestStrangersMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStrangers(2, 5*time.Second)
		_, _, first := admitStranger(s)
		second, farSecond, _ := admitStranger(s)
		began := time.Now()
		third, farThird, _ := admitStranger(s)
		if waited := time.Since(began); waited != undisturbed || first() != undisturbed {
			t.Errorf("the third has waited for %v", waited)
		}
		began = time.Now()
		time.AfterFunc(10*time.Millisecond, func() { third.Leave(); farThird.Close() })
		second.Leave()
		_, _, _ = admitStranger(s)
		_, _, last := admitStranger(s)
		if waited := time.Since(began); waited != 10*time.Millisecond {
			t.Errorf("a place is free after %v", waited)
		}
		last()
		farSecond.Close()
	})
}

// TestStrangersWhileBusy: the time in which the server works for a peer does not count against the
// peer, even if other peers wait for a place.
func TestStrangersWhileBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStrangers(1, 5*time.Second)
		busy, far, ended := admitStranger(s)
		began := time.Now()
		time.Sleep(undisturbed / 2)
		busy.Works()
		time.AfterFunc(time.Minute, busy.Waits)
		_, _, last := admitStranger(s)
		if after := ended(); after != time.Minute+undisturbed/2+undisturbed/2 || time.Since(began) != after {
			t.Errorf("the first has to go after %v", after)
		}
		far.Close()
		last()
	})
}

// TestStrangersWaitCalmly: Enter does not spin while it waits for a place.
func TestStrangersWaitCalmly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStrangers(1, 5*time.Second)
		busy, far, _ := admitStranger(s)
		time.Sleep(undisturbed - 1)
		busy.Works()
		if pause := s.evictSlowest(); pause < time.Millisecond {
			t.Errorf("it looks again after %v", pause)
		}
		far.Close()
	})
}

// clientHelloBytes returns what a client sends first.
func clientHelloBytes(cfg *tls.Config) []byte {
	near, far := net.Pipe()
	go func() {
		_ = tls.Client(near, cfg).Handshake()
		near.Close()
	}()
	defer far.Close()
	b := make([]byte, 16<<10)
	n, _ := far.Read(b)
	return b[:n]
}

// TestSplitDawdlers has many begin to shake hands and say no more: others get their turn, after a
// tenth of a second.
func TestSplitDawdlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newTestCA(t)
		server, client := newIdentity(t, ca, lcfs.RoleMaster, "m-1"), newIdentity(t, ca, lcfs.RoleMaster, "m-2")
		l := make(pipes)
		grpc, raft := Split(l, server.ServerTLS())
		serveName(grpc, "grpc")
		serveName(raft, "raft")
		connect := func() net.Conn {
			near, far := net.Pipe()
			l <- near
			return far
		}
		for _, c := range []struct {
			proto string
			turns int
		}{{ProtoGRPC, handshakes}, {ProtoRaft, raftHandshakes}} {
			first := clientHelloBytes(client.ClientTLS(lcfs.RoleMaster, "", c.proto))
			for range c.turns + 5 {
				conn := connect()
				go func() {
					_, _ = conn.Write(first)
					_, _ = io.Copy(io.Discard, conn)
				}()
			}
		}
		synctest.Wait() // all have their turn, or wait for it
		began := time.Now()
		for proto, want := range map[string]string{ProtoGRPC: "grpc", ProtoRaft: "raft"} {
			conn := tls.Client(connect(), client.ClientTLS(lcfs.RoleMaster, "", proto))
			if got, err := io.ReadAll(conn); string(got) != want || err != nil {
				t.Errorf("%s: got %q, %v", proto, got, err)
			}
			conn.Close()
		}
		if waited := time.Since(began); waited > turnPause {
			t.Errorf("others wait for %v", waited)
		}
		grpc.Close()
		raft.Close()
	})
}
