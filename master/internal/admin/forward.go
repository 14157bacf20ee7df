package admin

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"lcfs/internal/election"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const connectTimeout = 2 * time.Second

// method is a method of wire.AdminClient, such as wire.AdminClient.Status.
type method[Q, R any] func(wire.AdminClient, context.Context, Q, ...grpc.CallOption) (R, error)

// askLeader answers a call with own if this master leads. Otherwise it forwards the call of the
// control socket or of a client to the leader. It never forwards the call of another master, so no
// call travels in a circle.
func askLeader[Q, R any](ctx context.Context, s *Service, call method[Q, R], q Q,
	own func(*Leader) (R, error)) (r R, err error) {
	l, err := s.Leader()
	if err == nil {
		r, err = own(l)
		return r, wire.ToStatus(err)
	}
	if role, _, _ := wire.Peer(ctx); !s.Local && role != lcfs.RoleClient {
		return r, wire.ToStatus(err)
	}
	conn, err := s.dialLeader(ctx, err)
	if err != nil {
		return r, wire.ToStatus(err)
	}
	defer conn.Close()
	return call(wire.NewAdminClient(conn), ctx, q)
}

// dialLeader connects to the master that raft has elected. That may be this master, if its term has
// yet to begin. If raft names no leader, dialLeader asks the other masters, and returns notLeading
// if none of them leads. Kind Unavailable.
func (s *Service) dialLeader(ctx context.Context, notLeading error) (*grpc.ClientConn, error) {
	id, _, _ := s.Self.Node.Leader()
	addr := s.Self.MasterAddr(id)
	if greeted := s.Greeted(); greeted != "" && len(s.Self.Node.Members()) == 0 {
		addr = greeted // new masters become members one at a time, and hear of no leader until then
	}
	if addr == "" {
		if addr = s.Self.FindLeader(ctx); addr == "" {
			return nil, notLeading
		}
	}
	// a firewall would let the call wait until its caller gives up
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	raw, err := s.Self.Network.Dial(ctx, addr)
	if err != nil {
		return nil, lcfs.Errorf("find leader", lcfs.Unavailable, "%s cannot connect to the leader at %s", s.Self.ID, addr)
	}
	raw.Close()
	return s.Self.Dial(addr)
}

// progress is one message of a long call. The last message has Done set.
type progress[P any] interface {
	*P
	GetDone() bool
}

// relayToLeader is askLeader for a long call, which sends its progress. It forwards only the calls
// of the control socket.
func relayToLeader[Q, P any, M progress[P]](ctx context.Context, s *Service,
	call method[Q, grpc.ServerStreamingClient[P]], q Q, send func(*P) error,
	own func(*Leader, func(*P) error) error) error {
	l, err := s.Leader()
	if err == nil {
		return wire.ToStatus(own(l, send))
	}
	if !s.Local {
		return wire.ToStatus(err)
	}
	conn, err := s.dialLeader(ctx, err)
	if err != nil {
		return wire.ToStatus(err)
	}
	defer conn.Close()
	from, err := call(wire.NewAdminClient(conn), ctx, q)
	for err == nil {
		var p *P
		if p, err = from.Recv(); err == nil {
			if err = send(p); err == nil && M(p).GetDone() {
				return nil
			}
		}
	}
	return err
}

// relayAcrossTerms is relayToLeader for work that outlasts a term. Once a leader has begun the
// work, which its first message shows, the operator's master repeats the call whenever it loses
// that leader. So own must go on with work that is begun, and not begin it again.
func relayAcrossTerms[Q, P any, M progress[P]](s *Service, call method[Q, grpc.ServerStreamingClient[P]], q Q,
	stream grpc.ServerStreamingServer[P], own func(*Leader, func(*P) error) error) (begun bool, err error) {
	send := func(p *P) error {
		begun = true
		return stream.Send(p)
	}
	_ = election.RepeatCall(stream.Context(), func() error { // the caller needs err in gRPC's form
		if err = relayToLeader[Q, P, M](stream.Context(), s, call, q, send, own); !s.Local || !begun {
			return nil
		}
		return wire.FromStatus(err)
	})
	return begun, err
}
