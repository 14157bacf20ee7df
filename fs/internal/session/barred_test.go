package session

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestBarred has the masters say that they do not know a mount any more, and later take it again.
func TestBarred(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, h *eventLog, cfg Config) {
		cfg.Claim = func(sid lcfs.SessionID) (member, proof []byte) { return []byte("key"), sid[:] }
		s, p := m.openSession(cfg)
		p.sendDown(&wire.Down{Body: &wire.Down_Welcome{Welcome: &wire.Welcome{Masters: []string{"a"},
			Keyring: []byte("second")}}})
		h.want(t, "keyring second")

		ctx, cancel := context.WithCancel(bg)
		defer cancel()
		refusing := make(chan struct{})
		go func() {
			defer close(refusing)
			for ctx.Err() == nil {
				select {
				case p := <-m.streams:
					up := p.next()
					if hello := up.GetHello(); string(hello.Member) != "key" ||
						string(hello.Proof) != string(hello.Sid) {
						t.Errorf("the mount says %v", hello)
					}
					p.sendDown(&wire.Down{Id: up.Id, Kind: uint32(lcfs.Unauthenticated), Error: "no slot"})
					p.hangUp()
				case <-ctx.Done():
				}
			}
		}()
		p.hangUp()
		began := time.Now()
		if _, err := s.StatFS(bg); lcfs.KindOf(err) != lcfs.Unauthenticated {
			t.Errorf("a question: %v", err)
		}
		if took := time.Since(began); took < barAfter || took > 2*barAfter {
			t.Errorf("programs hear of it after %v", took)
		}
		if _, err := s.Do(bg, &wire.Command{Body: &wire.Command_NewRange{}}); lcfs.KindOf(err) != lcfs.Unauthenticated {
			t.Errorf("a command: %v", err)
		}
		cancel()
		<-refusing
		p, _ = m.welcomeNextStream(false)
		synctest.Wait()
		answered := make(chan error, 1)
		go func() {
			_, err := s.StatFS(bg)
			answered <- err
		}()
		for up := p.next(); up != nil; up = p.next() {
			if up.GetStatFs() != nil {
				p.sendDown(&wire.Down{Id: up.Id, Body: &wire.Down_StatFs{StatFs: &wire.StatFSReply{}}})
				break
			}
		}
		if err := <-answered; err != nil {
			t.Errorf("when it is taken again: %v", err)
		}
		s.abandon()
	})
}

// wrongServer is a connection to a master of another cluster.
type wrongServer struct{ Conn }

func (wrongServer) Close() error { return nil }

func (wrongServer) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, wire.ToWrongServerStatus(lcfs.Unauthenticated)
}

// TestWrongServerBarsNothing: a mount passes over a wrong server. Only its start fails, and only if
// it reaches no master.
func TestWrongServerBarsNothing(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		var swapped atomic.Bool
		dial := cfg.Dial
		cfg.Masters = []string{"stranger", "a"}
		cfg.Dial = func(addr string) (Conn, error) {
			if addr == "stranger" || swapped.Load() {
				return wrongServer{}, nil
			}
			return dial(addr)
		}
		s, p := m.openSession(cfg)
		defer s.abandon()
		swapped.Store(true)
		p.hangUp()
		time.Sleep(3 * barAfter)
		if err := s.EarlyRefusal(); err != nil {
			t.Errorf("the running mount: %v", err)
		}
		began := time.Now()
		if _, err := Open(bg, cfg); lcfs.KindOf(err) != lcfs.Unauthenticated || time.Since(began) > 0 {
			t.Errorf("a start among wrong servers: %v after %v", err, time.Since(began))
		}
	})
}
