package master

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/consensus"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// raftStream carries raft between the masters, over the listener that gRPC uses too.
type raftStream struct {
	net.Listener
	m    *Master
	node atomic.Pointer[consensus.Node] // nil until consensus.Open has returned
}

// Accept returns only connections of this cluster's masters. The TLS handshake is not enough: it
// also passes a machine that comes to enrol and has no certificate.
func (s *raftStream) Accept() (net.Conn, error) {
	for {
		conn, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if t, ok := conn.(*tls.Conn); ok {
			state := t.ConnectionState()
			if role, id, err := pki.Peer(state); err == nil && role == lcfs.RoleMaster {
				admitted, err := s.m.gate.AdmitConn(conn, state.PeerCertificates[0],
					func() error { return s.checkPeer(id) })
				if err == nil {
					return admitted, nil
				}
				s.m.log.Debug("master refused", "server", id, "err", err)
			}
		}
		conn.Close()
	}
}

// checkPeer is Gate.CheckMember for raft. A master that has left may take part until raft has
// removed it, since the other masters may have no majority without it.
func (s *raftStream) checkPeer(id string) error {
	node, err := s.node.Load(), s.m.gate.CheckMember(lcfs.RoleMaster, id)
	if node == nil || slices.ContainsFunc(node.Members(), func(m consensus.Member) bool { return string(m.ID) == id }) {
		return nil // the gate checks again in a second
	}
	return err
}

// Dial connects to another master at its present address.
func (s *raftStream) Dial(ctx context.Context, to lcfs.ServerID) (net.Conn, error) {
	addr := s.m.self.MasterAddr(to)
	if addr == "" {
		return nil, lcfs.Errorf("connect to master", lcfs.Unavailable, "the address of %s is not known", to)
	}
	raw, err := s.m.cfg.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, s.m.self.Dir.Identity.ClientTLS(lcfs.RoleMaster, string(to), pki.ProtoRaft))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

const registerEvery = 500 * time.Millisecond

// registerWithLeader tells the leader this master's address and raft name: after the start, and
// whenever the state has another address. The leader then makes this master a member, and the
// others can find it. A master that leads registers itself in recordOwnAddr.
func (m *Master) registerWithLeader(ctx context.Context) {
	for n := 0; wait.LoopsOf(ctx).Sleep(ctx, registerEvery) == nil; n++ {
		isRegistered := m.isServing() && !m.self.HasMoved()
		if isRegistered || m.leading.Load() != nil {
			continue
		}
		addr := m.self.FindLeader(ctx)
		if others := m.self.OtherMasters(); addr == "" && len(others) > 0 {
			addr = others[n%len(others)] // a far master answers too late
		}
		if addr == "" {
			continue
		}
		if err := m.registerAt(ctx, addr); err != nil {
			m.log.Debug("not registered yet", "addr", addr, "err", err)
			continue
		}
		m.greeted.Store(&addr)
		m.markServing()
	}
}

func (m *Master) registerAt(ctx context.Context, addr string) error {
	conn, err := m.self.Dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := m.duplication.askOverConn(ctx, conn); err != nil {
		return err
	}
	_, err = wire.NewEnrolmentClient(conn).Enrol(ctx, &wire.EnrolRequest{Role: uint32(lcfs.RoleMaster),
		Host: status.ThisHost(), Id: string(m.self.ID), Addr: m.self.Addr, RaftId: m.self.Node.Peer(), Volumes: true})
	return wire.FromStatus(err)
}
