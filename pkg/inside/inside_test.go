package inside_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/pkg/inside"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

const maxMessage = 1 << 20

type stream = grpc.BidiStreamingServer[wire.Up, wire.Down]

// service has a function for a handler.
type service struct {
	wire.UnimplementedSessionServer
	serve func(stream) error
}

func (s service) Stream(st stream) error { return s.serve(st) }

// cluster has the certificates of a master and a client.
type cluster struct {
	t              *testing.T
	master, client *pki.Identity
}

func newCluster(t *testing.T) cluster {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	if err != nil {
		t.Fatal(err)
	}
	c := cluster{t: t}
	for id, role := range map[**pki.Identity]lcfs.Role{&c.master: lcfs.RoleMaster, &c.client: lcfs.RoleClient} {
		if *id, err = ca.NewIdentity(role, role.String()+"-1", time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func (c cluster) newServer(serve func(stream) error) *inside.Server {
	s := inside.NewServer(inside.Config{TLS: c.master.ServerTLS(), Addr: &net.TCPAddr{}, MaxMessage: maxMessage,
		Interceptor: func(service any, st grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			return h(service, st)
		}})
	wire.RegisterSessionServer(s, service{serve: serve})
	c.t.Cleanup(func() {
		s.Stop()
		s.GracefulStop()
	})
	return s
}

// caller makes calls as a member of a cluster.
type caller struct {
	grpc.ClientConnInterface
	server *inside.Server
	id     *pki.Identity
}

func (c caller) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (
	grpc.ClientStream, error) {
	return c.server.NewStream(ctx, c.id.ClientTLS(lcfs.RoleMaster, ""), method)
}

func (c cluster) call(ctx context.Context, s *inside.Server) grpc.BidiStreamingClient[wire.Up, wire.Down] {
	c.t.Helper()
	st, err := wire.NewSessionClient(caller{server: s, id: c.client}).Stream(ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	return st
}

// TestMessages holds that messages arrive in order, each as it was when it was sent, and the error
// of the handler after them.
func TestMessages(t *testing.T) {
	c := newCluster(t)
	st := c.call(t.Context(), c.newServer(func(s stream) error {
		role, id, err := wire.Peer(s.Context())
		if err != nil || role != lcfs.RoleClient || id != c.client.ID ||
			!wire.PeerCertificate(s.Context()).Equal(c.client.Cert.Leaf) {
			return errors.New("somebody else calls")
		}
		for {
			up, err := s.Recv()
			if err == io.EOF {
				return wire.ToStatus(lcfs.Errorf("test", lcfs.Fenced, "done"))
			}
			down := &wire.Down{Id: up.Id}
			if err := errors.Join(err, s.Send(down)); err != nil {
				return err
			}
			down.Id = 0
		}
	}))
	const n = 1000
	up := &wire.Up{}
	for up.Id = range uint64(n) {
		if err := st.Send(up); err != nil {
			t.Fatal(err)
		}
	}
	if err := st.CloseSend(); err != nil {
		t.Fatal(err)
	}
	for id := range uint64(n) {
		if d, err := st.Recv(); err != nil || d.Id != id {
			t.Fatalf("%v, %v: want %d", d, err, id)
		}
	}
	for range 2 {
		if _, err := st.Recv(); !errors.Is(wire.FromStatus(err), lcfs.Fenced) {
			t.Error(err)
		}
	}
	if st.Send(up) == nil {
		t.Error("a message is sent after the end")
	}
}

// TestRoom has a sender go on while nobody reads, up to a bound, and refuses what is too large.
func TestRoom(t *testing.T) { harness.RunInVirtualTime(t, testRoom) }

func testRoom(t *testing.T) {
	c := newCluster(t)
	read := make(chan struct{})
	st := c.call(t.Context(), c.newServer(func(s stream) error {
		<-read
		for {
			if _, err := s.Recv(); err != nil {
				return nil
			}
		}
	}))
	up := &wire.Up{Body: &wire.Up_Command{Command: &wire.Command{Body: &wire.Command_Commit{
		Commit: bytes.Repeat([]byte{1}, maxMessage/2)}}}}
	sent := make(chan int, 1000)
	go func() {
		defer close(sent)
		for i := range 100 {
			if st.Send(up) != nil {
				return
			}
			sent <- i
		}
	}()
	for range 10 {
		<-sent
	}
	synctest.Wait()
	if n := len(sent); n > 10 {
		t.Errorf("%d more are sent without a reader", n)
	}
	close(read)
	last := 0
	for last = range sent {
	}
	if last != 99 {
		t.Errorf("it ends after %d", last)
	}
	up.GetCommand().Body = &wire.Command_Commit{Commit: make([]byte, maxMessage)}
	if err := st.Send(up); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("too large a message: %v", err)
	}
}

// TestEnds has each side end a stream, and the server all of them, while both sides wait for
// messages.
func TestEnds(t *testing.T) {
	c := newCluster(t)
	for name, want := range map[string]codes.Code{"caller": codes.Canceled, "handler": codes.Aborted,
		"server": codes.Canceled} {
		t.Run(name, func(t *testing.T) {
			begun, end, over := make(chan struct{}), make(chan struct{}), make(chan error, 1)
			s := c.newServer(func(s stream) error {
				go func() { // as the services do
					_, err := s.Recv()
					over <- err
				}()
				close(begun)
				select {
				case <-end:
					return status.Error(codes.Aborted, "")
				case <-s.Context().Done():
					return s.Context().Err()
				}
			})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			st := c.call(ctx, s)
			<-begun
			map[string]func(){"caller": cancel, "handler": func() { close(end) }, "server": s.Stop}[name]()
			if _, err := st.Recv(); status.Code(err) != want {
				t.Errorf("the caller reads %v", err)
			}
			if err := <-over; err == nil {
				t.Error("the handler reads a message")
			}
			s.GracefulStop()
			if _, err := s.NewStream(t.Context(), c.client.ClientTLS(lcfs.RoleMaster, ""),
				wire.Session_Stream_FullMethodName); status.Code(err) != codes.Unavailable {
				t.Errorf("a call after the end: %v", err)
			}
		})
	}
}

// TestStrangers: neither end deals with one of another cluster, nor the server with one without a
// certificate.
func TestStrangers(t *testing.T) {
	c, other := newCluster(t), newCluster(t)
	s := c.newServer(func(stream) error {
		t.Error("a stranger is served")
		return nil
	})
	trusting := c.client.ClientTLS(lcfs.RoleMaster, "")
	trusting.GetClientCertificate = other.client.ClientTLS(lcfs.RoleMaster, "").GetClientCertificate
	for name, try := range map[string]struct {
		caller func() error
		want   lcfs.Kind
	}{
		"a caller who trusts others": {func() error {
			_, err := s.NewStream(t.Context(), other.client.ClientTLS(lcfs.RoleMaster, ""),
				wire.Session_Stream_FullMethodName)
			return err
		}, lcfs.Unauthenticated},
		"a certificate of others": {func() error {
			_, err := s.NewStream(t.Context(), trusting, wire.Session_Stream_FullMethodName)
			return err
		}, lcfs.Unavailable},
		"no certificate": {func() error {
			_, err := s.NewStream(t.Context(), pki.EnrolTLS(pki.Fingerprint(c.master.CA)),
				wire.Session_Stream_FullMethodName)
			return err
		}, lcfs.Unavailable},
	} {
		if err := try.caller(); lcfs.KindOf(wire.FromStatus(err)) != try.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestHand holds that a handed message is taken by its sender only if no earlier one waits, and
// that the sender gets the rest of the work then.
func TestHand(t *testing.T) {
	c := newCluster(t)
	var taken []uint64
	goOn, ended, refusal := make(chan struct{}), make(chan error), errors.New("enough")
	rests := 0
	st := c.call(t.Context(), c.newServer(func(st stream) error {
		ended <- inside.Each(st, func(up *wire.Up, handed bool) (func(), error) {
			<-goOn
			taken = append(taken, up.Id)
			switch {
			case up.After != 0:
				return nil, refusal
			case handed:
				return func() { rests++ }, nil
			}
			return nil, nil
		})
		return nil
	}))
	id := uint64(1)
	if err := st.Send(&wire.Up{Id: id}); err != nil {
		t.Fatal(err)
	}
	for ; rests < 10; runtime.Gosched() {
		id++
		rest, err := inside.Hand(st, &wire.Up{Id: id})
		if err != nil {
			t.Fatal(err)
		}
		if rest != nil {
			rest()
		}
		if id == 2 {
			close(goOn)
		}
	}
	if _, err := inside.Hand(st, &wire.Up{Id: id + 1, After: 1}); err != nil || <-ended != refusal {
		t.Errorf("the receiver's error does not end Each; the sender got %v", err)
	}
	if !slices.IsSorted(taken) || len(taken) != int(id)+1 {
		t.Errorf("of %d messages these were taken: %v", id+1, taken)
	}
}
