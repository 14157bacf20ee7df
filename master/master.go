package master

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/disk"
	"lcfs/pkg/inside"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	maxMessage   = 16 << 20 // bytes of one message from or to a client
	stopTimeout  = 2 * time.Second
	fatalTimeout = 5 * time.Second // to end in order after an error that forbids to go on
)

// Master is a running master. Safe for concurrent use.
type Master struct {
	cfg         Config
	log         *slog.Logger
	dir         *dataDir
	id          lcfs.ServerID
	addr        string // under which others reach this master
	state       *state.Machine
	node        *consensus.Node
	gossip      gossip
	room        disk.Room                       // of dir
	secrets     atomic.Pointer[secrets.Secrets] // nil until the state has them
	renewing    sync.Mutex                      // held while secrets or this master's certificate change
	connections connections
	metrics     *metrics
	http, https string         // addresses of these listeners, "" if there is none
	inside      *inside.Server // for mounts and chunkservers in this process

	copied   atomic.Uint64  // bytes of replicas made anew and verified, since the start
	streams  sync.WaitGroup // what serves streams; ends after the gRPC server
	election election
	leading  atomic.Pointer[leader] // nil while this master does not lead
	serving  chan struct{}          // closed when this master leads or has found who does
	once     sync.Once              // closes serving
	greeted  atomic.Pointer[string] // where the leader was to which this master has said where it is
	// Unix time at which this master gave up the lead for want of room
	yielded  atomic.Int64
	backedUp atomic.Int64 // Unix time of the last backup that this master made; 0: none since the start
	parting  parting
}

// Run runs the master whose data is in c.Dir, until ctx ends or something happens that forbids to
// go on, which is the error then. ready, which may be nil, is called once the master serves. A
// master that has parted from the others goes on as another Master, of which ready hears nothing.
// Kinds:
// NotFound if the directory holds no master, Busy, VersionMismatch, Corrupt; NotPermitted if it is
// to be Private and has others.
func Run(ctx context.Context, c Config, ready func(*Master)) error {
	if err := c.Validate(); err != nil {
		return err
	}
	dir, err := openDir(c.Dir, c.ID)
	if err != nil {
		return err
	}
	defer dir.close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for err = errAnew; errors.Is(err, errAnew) && ctx.Err() == nil; ready = nil {
		if err = dir.forget(); err == nil {
			err = runOnce(ctx, cancel, c, dir, ready)
		}
	}
	if errors.Is(err, errAnew) {
		err = nil
	}
	return cmp.Or(fatalCause(ctx), err)
}

func runOnce(ctx context.Context, cancel func(error), c Config, dir *dataDir, ready func(*Master)) (err error) {
	m := &Master{cfg: c, log: c.logger(), dir: dir, id: lcfs.ServerID(dir.identity.ID), serving: make(chan struct{})}
	m.parting.m = m
	m.metrics = newMetrics(m)
	done := make(chan error, 1)
	go func() { done <- m.run(ctx, cancel, ready) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		limit := time.NewTimer(time.Minute)
		if fatalCause(ctx) != nil { // a disk may keep everything waiting
			limit.Reset(fatalTimeout)
		}
		select {
		case err = <-done:
		case <-limit.C:
			err = lcfs.Errorf("stop master", lcfs.Other, "it does not end")
		}
	}
	return err
}

// fatalCause returns why a master ends by itself; nil if it runs, or was told to stop.
func fatalCause(ctx context.Context) error {
	if e, ok := context.Cause(ctx).(*lcfs.Error); ok {
		return e
	}
	return nil
}

func (m *Master) run(ctx context.Context, fatal func(error), ready func(*Master)) (err error) {
	listener, err := m.cfg.Network.Listen(m.cfg.Listen)
	if err != nil {
		return lcfs.E("listen", lcfs.KindOf(err), err)
	}
	if m.addr, err = m.cfg.address(listener.Addr().String()); err != nil {
		return errors.Join(err, listener.Close())
	}
	forGRPC, forRaft, forEnrol, forLanes := pki.SplitLane(listener, m.dir.identity.ServerTLSEnrol())
	defer forGRPC.Close()
	defer forEnrol.Close()
	defer forLanes.Close()
	stop := func(err error) {
		m.log.Error("this master cannot go on", "err", err)
		fatal(lcfs.E("run master", lcfs.KindOf(err), err))
	}
	if m.state, err = state.Open(state.Config{Dir: m.cfg.Dir, Log: m.log, Fault: m.cfg.Fault, Fatal: func(err error) {
		stop(err)
		select {} // a return would be a panic; Run gives up waiting for this
	}}); err != nil {
		return errors.Join(err, forRaft.Close())
	}
	defer func() { err = errors.Join(err, m.state.Close()) }()
	if err := m.renewOwn(time.Now()); err != nil { // the others refuse a certificate that has ended
		m.log.Warn("own certificate not renewed", "err", err)
	}
	if err := m.private(); err != nil {
		return errors.Join(err, forRaft.Close())
	}
	stream := &raftStream{Listener: forRaft, m: m}
	m.node, err = consensus.Open(consensus.Config{ID: m.id, Dir: m.dir.file(logDir), Stream: stream,
		Addr: m.addr, Log: m.log, Fault: m.cfg.Fault, Fatal: stop, CatchUpTime: m.cfg.CatchUp,
		Heartbeat: m.cfg.heartbeat, SnapshotBytes: m.cfg.SnapshotBytes}, m.state)
	if err != nil {
		return errors.Join(err, forRaft.Close())
	}
	defer func() { err = errors.Join(err, m.node.Close()) }()
	stream.node.Store(m.node)
	if _, err := os.Stat(m.dir.file(genesisFile)); err == nil && len(m.node.Members()) == 0 {
		if err := m.node.Bootstrap(); err != nil {
			return err
		}
	}
	if err := m.serve(ctx, forGRPC, forEnrol, forLanes, ready); err != nil || !m.parting.kept.Load() {
		return err
	}
	return m.parting.leave()
}

// private refuses to run a cluster with servers elsewhere as if it had none: Config.Private would
// end the sessions of others, and files would wait for chunks that are not there.
func (m *Master) private() (err error) {
	if !m.cfg.Private {
		return nil
	}
	count := map[lcfs.Role]int{}
	m.state.View(func(v *state.View) {
		for _, s := range v.Servers() {
			if s.State == state.ServerAlive || s.State == state.ServerDead {
				count[s.Role]++
			}
		}
	})
	if count[lcfs.RoleMaster] > 1 || count[lcfs.RoleChunkserver] > 1 {
		return lcfs.Errorf("start master", lcfs.NotPermitted,
			"the cluster has grown: it has %d masters and %d chunkservers",
			count[lcfs.RoleMaster], count[lcfs.RoleChunkserver])
	}
	if m.cfg.Bare && count[lcfs.RoleChunkserver] > 0 {
		return lcfs.Errorf("start master", lcfs.NotPermitted, "its chunkserver has its data elsewhere")
	}
	return nil
}

// serve runs the services and follows the lead until ctx ends.
func (m *Master) serve(ctx context.Context, listener, forEnrol, forLanes net.Listener, ready func(*Master)) error {
	server := grpc.NewServer(append(serverOptions(), grpc.Creds(wire.ServerCreds()),
		grpc.UnaryInterceptor(m.callFromMember), grpc.StreamInterceptor(m.streamFromMember))...)
	m.inside = inside.NewServer(inside.Config{TLS: m.dir.identity.ServerTLS(), Addr: listener.Addr(),
		MaxMessage: maxMessage, Interceptor: m.streamFromMember})
	for _, r := range []grpc.ServiceRegistrar{server, m.inside} {
		wire.RegisterEnrolmentServer(r, enrolment{m: m})
		wire.RegisterSessionServer(r, sessionService{m: m})
		wire.RegisterControlServer(r, controlService{m: m})
		wire.RegisterAdminServer(r, admin{m: m})
	}
	door := grpc.NewServer(doorOptions()...)
	wire.RegisterEnrolmentServer(door, enrolment{m: m})
	console := grpc.NewServer(serverOptions()...)
	wire.RegisterAdminServer(console, admin{m: m, local: true})
	web, err := m.listenHTTP()
	if err != nil {
		return err
	}
	local, err := m.listenLocal()
	if err != nil {
		return errors.Join(err, web.close())
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = server.Serve(listener) })
	running.Go(func() { _ = door.Serve(forEnrol) })
	running.Go(func() { serveLanes(ctx, m, forLanes) })
	if local != nil {
		running.Go(func() { _ = console.Serve(local) })
	}
	running.Go(func() { web.run(ctx) })
	running.Go(func() { m.register(ctx) })
	running.Go(func() { m.watch(ctx) })
	running.Go(func() { m.keepRenewed(ctx) })
	running.Go(func() { m.parting.watch(ctx, cancel) })
	running.Go(func() {
		select {
		case <-m.serving:
			if ready != nil {
				ready(m)
			}
		case <-ctx.Done():
		}
	})
	m.follow(ctx)
	m.gossip.close()
	running.Go(func() { stopServer(door) })
	stopServer(m.inside)
	stopServer(server)
	stopServer(console)
	m.streams.Wait()
	return nil
}

func serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxSendMsgSize(maxMessage),
		// A mount must never wait for room in the window while it holds a lock.
		grpc.InitialWindowSize(8 << 20), grpc.InitialConnWindowSize(16 << 20),
		// TLS has a buffer of its own, and each of thousands of mounts has one of these.
		grpc.ReadBufferSize(4 << 10),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
	}
}

// doorOptions returns those for callers without a certificate: one call at a time, of some
// kilobytes.
func doorOptions() []grpc.ServerOption {
	const small = 8 << 10
	return []grpc.ServerOption{
		grpc.Creds(wire.ServerCreds()), grpc.WaitForHandlers(true), grpc.MaxConcurrentStreams(1),
		grpc.MaxRecvMsgSize(small), grpc.MaxHeaderListSize(small), grpc.ReadBufferSize(small),
		grpc.WriteBufferSize(small),
	}
}

// stopServer lets answers that are on their way out pass.
func stopServer(s interface {
	GracefulStop()
	Stop()
}) {
	force := time.AfterFunc(stopTimeout, s.Stop)
	defer force.Stop()
	s.GracefulStop()
}

// follow leads while this master is the one to do it.
func (m *Master) follow(ctx context.Context) {
	var l *leader
	for {
		_, self, term := m.node.Leader()
		if l != nil && (!self || term != l.term.Number || ctx.Err() != nil) {
			l.stop()
			l = nil
		}
		if ctx.Err() != nil {
			return
		}
		if self && l == nil {
			var err error
			if l, err = m.lead(ctx, term); err != nil {
				m.log.Error("cannot lead", "term", term, "err", err)
			}
		}
		var retry <-chan time.Time
		if self && l == nil {
			retry = time.After(time.Second)
		}
		select {
		case <-m.node.Changes():
		case <-retry:
		case <-ctx.Done():
		}
	}
}

func (m *Master) isServing() { m.once.Do(func() { close(m.serving) }) }

// leader returns the leader's part of this master, or Kind Unavailable with the name and address of
// who leads.
func (m *Master) leader() (*leader, error) {
	if l := m.leading.Load(); l != nil {
		return l, nil
	}
	id, self, _ := m.node.Leader()
	if id == "" || self {
		return nil, lcfs.Errorf("find leader", lcfs.Unavailable, "the masters have no leader at the moment")
	}
	e := lcfs.Errorf("find leader", lcfs.Unavailable, "%s at %s leads, not %s", id, m.masterAddr(id), m.id)
	e.Server = id
	return nil, e
}

// isMember reports whether a master has a part in the consensus.
func (m *Master) isMember(id lcfs.ServerID) bool {
	return slices.ContainsFunc(m.node.Members(), func(m consensus.Member) bool { return m.ID == id })
}

// votes reports whether the master that calls itself so in the log has a vote.
func (m *Master) votes(peer string) bool {
	for _, other := range m.node.Members() {
		if other.Peer == peer {
			return other.Voter
		}
	}
	return false
}

// masterAddr returns where a master is, "" if that is not known.
func (m *Master) masterAddr(id lcfs.ServerID) (addr string) {
	m.state.View(func(v *state.View) {
		if s, ok := v.Server(id); ok && s.Role == lcfs.RoleMaster {
			addr = s.Addr
		}
	})
	return addr
}

// Addr returns HOST:PORT under which others reach this master.
func (m *Master) Addr() string { return m.addr }

// Network returns how others in this process reach this master.
func (m *Master) Network() client.Network {
	return client.Network{Inside: map[string]*inside.Server{m.addr: m.inside}}
}

// HTTPAddr returns HOST:PORT of metrics and health, "" if they are not served.
func (m *Master) HTTPAddr() string { return m.http }

// CID returns the cluster that this master belongs to.
func (m *Master) CID() lcfs.ClusterID { return m.dir.identity.CID }

// Finished reports whether no closed chunk waits for its last bytes.
func (m *Master) Finished() (yes bool) {
	m.state.View(func(v *state.View) { yes = len(v.Unfinalized(0, 1)) == 0 })
	return yes
}

func (m *Master) String() string { return fmt.Sprintf("%s at %s", m.id, m.addr) }

// StateSum returns the index of the newest log entry in a master's state, and a sum over all
// changes up to that: masters that have the same index and different sums have different states.
func StateSum(m *Master) (index, sum uint64) { return m.state.Sum(math.MaxUint64) }
