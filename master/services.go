package master

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"lcfs/master/internal/access"
	"lcfs/master/internal/admin"
	"lcfs/master/internal/backups"
	"lcfs/master/internal/footprint"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/pkg/inside"
	"lcfs/pkg/lane"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	maxMessage   = 16 << 20 // bytes of one message from or to a client
	streamWindow = 8 << 20  // bytes that a client may send on a stream before the master reads them
	stopTimeout  = 2 * time.Second
)

// serve runs the services and follows the lead until ctx ends.
func (m *Master) serve(ctx context.Context, listener, forEnrol, forLanes net.Listener, ready func(*Master)) error {
	m.web = &report.Web{Self: m.self, HTTP: m.cfg.HTTP, HTTPS: m.cfg.HTTPS, Pprof: m.cfg.Pprof, Metrics: m.metrics,
		Secrets: m.authority.Secrets, Status: m.askStatus, Settings: admin.ReadSettings}
	if err := m.web.Listen(); err != nil {
		return err
	}
	socket, err := admin.ListenLocal(m.self)
	if err != nil {
		return errors.Join(err, m.web.Close())
	}
	server := m.newServers(listener.Addr(), wait.LoopsOf(ctx))
	door := grpc.NewServer(enrolmentServerOptions()...)
	wire.RegisterEnrolmentServer(door, enrolment{m: m})
	console := grpc.NewServer(append(serverOptions(), wakingOptions(wait.LoopsOf(ctx))...)...)
	wire.RegisterAdminServer(console, m.newAdminService(true))

	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	m.duplication.end, m.succession.end = cancel, cancel
	running.Go(func() { _ = server.Serve(listener) })
	running.Go(func() { _ = door.Serve(forEnrol) })
	running.Go(func() { m.serveLanes(ctx, forLanes) })
	if socket != nil {
		running.Go(func() { _ = console.Serve(socket) })
	}
	running.Go(func() { m.web.Run(ctx) })
	running.Go(func() { m.registerWithLeader(ctx) })
	running.Go(func() { m.self.Search(ctx) })
	running.Go(func() { m.watchOwnAddr(ctx, cancel) })
	running.Go(func() { m.gate.Watch(ctx) })
	running.Go(func() { m.footprints.Watch(ctx) })
	running.Go(func() { m.authority.KeepRenewed(ctx) })
	running.Go(func() { m.parting.watch(ctx, cancel) })
	running.Go(func() { m.duplication.watch(ctx) })
	running.Go(func() { m.succession.watch(ctx) })
	if m.cfg.Standby {
		running.Go(func() { m.handLeadBack(ctx) })
	}
	if !m.cfg.Private { // its backups would lie beside the only copy of the files
		running.Go(func() { (&backups.Writer{Self: m.self, Save: m.newAdminService(true).SaveAutomatic}).Run(ctx) })
	}
	running.Go(func() {
		select {
		case <-m.serving:
			ready(m)
		case <-ctx.Done():
		}
	})
	m.followLeadership(ctx)
	m.gossip.close()
	running.Go(func() { stopServer(door) })
	stopServer(m.inside)
	stopServer(server)
	stopServer(console)
	m.streams.Wait()
	return nil
}

// newServers returns the gRPC server for members of the cluster, and sets m.inside, its twin for
// members in this process. Both check first that the caller is a member, then its right to make
// administrative calls.
func (m *Master) newServers(addr net.Addr, loops *wait.Loops) *grpc.Server {
	remote := m.newAdminService(false)
	interceptStream := func(service any, s grpc.ServerStream, info *grpc.StreamServerInfo, h grpc.StreamHandler) error {
		return m.gate.InterceptStream(service, s, info, func(service any, s grpc.ServerStream) error {
			return remote.InterceptStream(service, s, info, h)
		})
	}
	m.footprints = &footprint.Table{PerCall: maxMessage + streamWindow, Log: m.log,
		ShutOut: func(client string) bool { return m.gate.CheckMember(lcfs.RoleClient, client) != nil },
		HasKey: func(client string) (has bool) {
			m.self.State.View(func(v *state.View) { has = access.MountedLast(v, client) })
			return has
		}}
	server := grpc.NewServer(append(slices.Concat(serverOptions(), wakingOptions(loops), m.footprints.ServerOptions()),
		grpc.ChainUnaryInterceptor(m.gate.InterceptCall, remote.InterceptCall),
		grpc.ChainStreamInterceptor(interceptStream))...)
	m.inside = inside.NewServer(inside.Config{TLS: m.self.Dir.Identity.ServerTLS(), Addr: addr,
		MaxMessage: maxMessage, Interceptor: interceptStream})
	for _, r := range []grpc.ServiceRegistrar{server, m.inside} {
		wire.RegisterEnrolmentServer(r, enrolment{m: m})
		wire.RegisterSessionServer(r, sessionService{m: m})
		wire.RegisterControlServer(r, controlService{m: m})
		wire.RegisterAdminServer(r, remote)
	}
	return server
}

func (m *Master) newAdminService(onSocket bool) *admin.Service {
	return &admin.Service{Self: m.self, Authority: m.authority, Web: m.web, Local: onSocket,
		Leader: func() (*admin.Leader, error) {
			l, err := m.currentLeader()
			if err != nil {
				return nil, err
			}
			return l.admin, nil
		},
		Greeted: func() string { return *cmp.Or(m.greeted.Load(), new(string)) }}
}

// askStatus returns the JSON that `lcfs status` would get on this master's machine.
func (m *Master) askStatus(ctx context.Context) ([]byte, error) {
	r, err := m.newAdminService(true).Status(ctx, &wire.StatusRequest{})
	return r.GetJson(), wire.FromStatus(err)
}

func serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxSendMsgSize(maxMessage),
		// A mount must never wait for room in the window while it holds a lock.
		grpc.InitialWindowSize(streamWindow), grpc.InitialConnWindowSize(16 << 20),
		// TLS has its own buffer, and each of thousands of mounts gets one more here.
		grpc.ReadBufferSize(4 << 10),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
	}
}

// wakingOptions keeps the loops awake during each call and each administrative stream. The streams
// of mounts and chunkservers outlast a rest.
func wakingOptions(loops *wait.Loops) []grpc.ServerOption {
	onCall := func(ctx context.Context, q any, _ *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
		defer loops.Hold()()
		return answer(ctx, q)
	}
	onStream := func(service any, s grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
		if _, isAdministrative := service.(*admin.Service); isAdministrative {
			defer loops.Hold()()
		}
		return serve(service, s)
	}
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(onCall), grpc.ChainStreamInterceptor(onStream)}
}

// enrolmentServerOptions limits a caller without a certificate to one call at a time, of a few
// kilobytes.
func enrolmentServerOptions() []grpc.ServerOption {
	const small = 8 << 10
	return []grpc.ServerOption{
		grpc.Creds(wire.ServerCreds()), grpc.WaitForHandlers(true), grpc.MaxConcurrentStreams(1),
		grpc.MaxRecvMsgSize(small), grpc.MaxHeaderListSize(small), grpc.ReadBufferSize(small),
		grpc.WriteBufferSize(small),
	}
}

// stopServer stops a server, but gives pending answers a moment to leave.
func stopServer(s interface {
	GracefulStop()
	Stop()
}) {
	force := time.AfterFunc(stopTimeout, s.Stop)
	defer force.Stop()
	s.GracefulStop()
}

// enrolment is the only service that a caller without a certificate can reach.
type enrolment struct {
	wire.UnimplementedEnrolmentServer
	m *Master
}

// Enrol returns a certificate for a token. A master that has a certificate makes the same call
// without a token, to register its address and its raft name.
func (e enrolment) Enrol(ctx context.Context, r *wire.EnrolRequest) (*wire.EnrolReply, error) {
	l, err := e.m.currentLeader()
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	var reply *wire.EnrolReply
	if role, id, err := wire.Peer(ctx); err == nil && role == lcfs.RoleMaster && len(r.Secret) == 0 {
		return &wire.EnrolReply{Id: id}, wire.ToStatus(l.registerMaster(lcfs.ServerID(id), r))
	}
	if reply, err = l.issuer.Enrol(r); err != nil {
		l.log.Warn("enrolment refused", "role", lcfs.Role(r.Role), "server", state.CleanText(r.Id), "err", err)
		return nil, wire.ToStatus(err)
	}
	l.log.Info("enrolled", "role", lcfs.Role(r.Role), "server", reply.Id)
	return reply, nil
}

// Precheck tells a machine with a token what it must check before it joins.
func (e enrolment) Precheck(ctx context.Context, r *wire.PrecheckRequest) (*wire.PrecheckReply, error) {
	reply, err := access.Precheck(ctx, e.m.self, r)
	return reply, wire.ToStatus(err)
}

// Renew returns the caller's next certificate, if one is due.
func (e enrolment) Renew(ctx context.Context, r *wire.RenewRequest) (*wire.RenewReply, error) {
	role, id, err := wire.Peer(ctx)
	if err == nil && role == lcfs.RoleMaster {
		err = lcfs.Errorf("renew certificate", lcfs.Invalid, "a master issues its own certificate")
	}
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	l, err := e.m.currentLeader()
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	reply, err := l.issuer.Renew(wire.PeerCertificate(ctx), role, id, r.Csr)
	return reply, wire.ToStatus(err)
}

type sessionService struct {
	wire.UnimplementedSessionServer
	m *Master
}

// Stream serves one mount until the stream or the term ends. It sends a refusal as a message.
func (s sessionService) Stream(stream grpc.BidiStreamingServer[wire.Up, wire.Down]) error {
	role, member, err := wire.Peer(stream.Context())
	if err == nil && role != lcfs.RoleClient {
		err = lcfs.Errorf("open session", lcfs.Unauthenticated, "%s %s is no client", role, member)
	}
	if err != nil {
		return stream.Send(&wire.Down{Kind: uint32(lcfs.KindOf(err)), Error: err.Error()})
	}
	l, err := s.m.awaitLeader(stream)
	if err != nil { // the mount looks for the leader among these masters
		return stream.Send(&wire.Down{Kind: uint32(lcfs.KindOf(err)), Error: err.Error(),
			Body: &wire.Down_Welcome{Welcome: &wire.Welcome{
				Masters: append(s.m.self.OtherMasters(), s.m.self.Addr)}}})
	}
	return l.mounts.Serve(stream, member)
}

// serveLanes serves the second connections of mounts (package lane) until ctx ends.
func (m *Master) serveLanes(ctx context.Context, l net.Listener) {
	var running sync.WaitGroup
	defer running.Wait()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		running.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			m.log.Debug("lane ended", "err", m.serveLane(conn.(*tls.Conn)))
		})
	}
}

// serveLane does not pass the gate: a lane joins a stream of the same member, and ends with that
// stream.
func (m *Master) serveLane(conn *tls.Conn) error {
	role, member, err := pki.Peer(conn.ConnectionState())
	if err != nil {
		return err
	}
	if role != lcfs.RoleClient {
		return lcfs.Errorf("open lane", lcfs.Unauthenticated, "%s %s is no client", role, member)
	}
	charged, err := m.footprints.Open(conn)
	if err != nil {
		return err
	}
	defer charged.Close()
	greeting, err := lane.ReadGreeting(conn)
	if err != nil {
		return err
	}
	l, err := m.currentLeader()
	if err != nil {
		return err
	}
	return l.mounts.ServeLane(conn, greeting, member)
}

type controlService struct {
	wire.UnimplementedControlServer
	m *Master
}

// Stream serves one chunkserver until the stream or the term ends.
func (s controlService) Stream(stream grpc.BidiStreamingServer[wire.Report, wire.Order]) error {
	const op = "attach chunkserver"
	role, id, err := wire.Peer(stream.Context())
	if err == nil && role != lcfs.RoleChunkserver {
		err = lcfs.Errorf(op, lcfs.Unauthenticated, "%s %s is no chunkserver", role, id)
	}
	if err != nil {
		return wire.ToStatus(err)
	}
	l, err := s.m.awaitLeader(stream)
	if err != nil {
		return wire.ToStatus(err)
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	a := first.GetAttach()
	if a == nil {
		return wire.ToStatus(lcfs.Errorf(op, lcfs.Invalid, "the first message is no attach"))
	}
	if err := l.admitChunkserver(stream, lcfs.ServerID(id), a); err != nil {
		return wire.ToStatus(err)
	}
	return wire.ToStatus(l.servers.Serve(stream, lcfs.ServerID(id), a))
}

// admitChunkserver returns nil once the leader and a chunkserver have accepted each other.
func (l *leader) admitChunkserver(stream grpc.BidiStreamingServer[wire.Report, wire.Order], id lcfs.ServerID,
	a *wire.Attach) error {
	if err := version.Check("attach chunkserver", string(id), a.Build); err != nil {
		l.servers.NoteRefused(id, err)
		return err
	}
	if err := l.refuseBesidePredecessor(); err != nil {
		return err
	}
	err := l.rollback.checkPosition(stream.Context(), a.Position)
	if lcfs.KindOf(err) == lcfs.Unauthenticated { // a damaged record on its disk must not keep the server out
		l.log.Warn("a chunkserver's log position has no valid proof and is ignored", "server", id, "err", err)
	} else if err != nil {
		return err
	}
	if err := l.beginIncarnation(a.Incarnation, a.Term, a.Proof); err != nil {
		l.servers.NoteRefused(id, err)
		return err
	}
	if err := l.readmitChunkserver(id); err != nil {
		return err
	}
	if err := l.servers.Introduce(stream, id, a); err != nil {
		return err
	}
	return l.recordSuccession()
}

// readmitChunkserver enrols a chunkserver that joined after the backup from which the masters were
// restored.
func (l *leader) readmitChunkserver(id lcfs.ServerID) error {
	if _, known := l.m.self.Server(id); known || l.term.Cluster().Incarnation == 1 {
		return nil
	}
	return l.issuer.AddServer(state.Server{ID: id, Role: lcfs.RoleChunkserver})
}
