package chunkserver

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/internal/reach"
	"lcfs/pkg/buf"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ownaddr"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	writePatience = 30 * time.Second // wait for a peer that does not read its answer
	keysPatience  = 2 * time.Second  // how long a new connection waits for the leader's first keys
	maxCapability = 512
	// pause after a transient failure, such as too many open files
	acceptPause = 50 * time.Millisecond

	maxStrangers = 256 // unauthenticated connections, in addition to Config.Connections
)

// Server is a running chunkserver. Server is safe for concurrent use.
type Server struct {
	cfg      Config
	identity *pki.Identity
	id       lcfs.ServerID
	log      *slog.Logger
	store    *store.Store
	keys     *pki.ServerKeys
	peers    *client.Data
	prober   *reach.Prober
	process  uint64             // random, never 0: tells this process from one that runs on a copy of the disks
	told     *wire.KnownServers // the last list of peers; only runControlLoop uses it
	buffers  *buf.Pool
	listener net.Listener
	local    net.Listener // for mounts on this machine; if nil, they use listener
	masters  *client.Masters
	wasTold  bool         // Config.Masters is set, so the server guesses no address
	toward   []string     // the masters that were given or known at the start: see Addr
	clock    atomic.Int64 // master time minus local time, in nanoseconds
	running  sync.WaitGroup
	strange  *pki.Strangers
	slots    *connSlots
	keyed    chan struct{} // closed when the leader has sent the first keys
	keysOnce sync.Once
	copying  sync.Map // chunks that are being copied
	doubted  sync.Map // each *store.Replica whose check waits until its chunk is closed
	counts   dataCounters
	// endStream ends the newest control stream.
	endStream atomic.Pointer[context.CancelFunc]
	// oldestChecks has the time.Time of each disk, by its directory, as of its last scrub.
	oldestChecks sync.Map
	latency      diskLatency

	mu sync.Mutex
	// conns maps each connection to its peer's ticket. Guarded by mu; nil when the server ends.
	conns map[net.Conn]pki.Ticket
}

// Run serves until ctx ends, then returns nil. ready, if not nil, is called once, from another
// goroutine, when the leader knows this server. Kinds: NotFound if no disk has an identity
// (Join first); Busy if another process runs on these disks; Exist, VersionMismatch, Corrupt;
// Unauthenticated with pki.ErrEnded if the certificate has expired (Join again), or with ErrLeft
// once this server has left the cluster.
func Run(ctx context.Context, c Config, ready func(*Server)) error {
	if err := c.Validate(); err != nil {
		return err
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	identity, err := loadIdentity(c.Disks)
	if err != nil {
		return err
	}
	unusable, err := c.awaitDisks(ctx, ownerOf(identity))
	if ctx.Err() != nil {
		return nil
	} else if err != nil {
		return err
	}
	if identity, err = loadIdentity(c.Disks); err != nil { // a late disk may have a newer certificate
		return err
	}
	if err := identity.Usable(time.Now()); err != nil {
		return err
	}
	s, err := startServer(c, identity, unusable, wait.LoopsOf(ctx))
	if err != nil {
		return err
	}
	defer s.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.HTTP != "" {
		stop, err := s.serveHTTP()
		if err != nil {
			return err
		}
		defer stop()
	}
	s.running.Go(func() { s.scrub(ctx) })
	s.running.Go(func() { c.Network.KeepRenewedWith(ctx, identity, identityOnDisks{s.store}, s.masters.Addrs, s.log) })
	s.log.Info("chunkserver started", "server", s.id, "addr", s.Addr(), "boot", s.store.Boot())
	if ready != nil {
		s.running.Go(func() {
			select {
			case <-s.keyed:
				ready(s)
			case <-ctx.Done():
			}
		})
	}
	return s.runControlLoop(ctx)
}

// startServer opens the store and the data port, and gives each disk the identity.
func startServer(c Config, identity *pki.Identity, unusable map[string]store.Sick, loops *wait.Loops) (*Server, error) {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	id := lcfs.ServerID(identity.ID)
	st, err := store.Open(store.Config{
		Owner: ownerOf(identity), Disks: c.Disks, Unusable: unusable, Log: c.Log, Fault: c.Fault,
		FastDisks: c.FastDisks, Patience: c.Patience, ComparePositions: comparePositions, Loops: loops,
	})
	if err != nil {
		return nil, err
	}
	isUnusable := func(dir string) bool { return unusable[dir].Failed }
	known := gatherMasters(slices.DeleteFunc(slices.Clone(c.Disks), isUnusable))
	wasTold := len(c.Masters) > 0
	if !wasTold {
		c.Masters = known
	}
	// The identity comes last: a disk with the identity alone could not find the masters.
	err = errors.Join(st.SaveNote(mastersFile, formatMasters(known)), saveMountRoots(st, c.Disks, unusable),
		st.SaveNote(mountsFile, formatMountPoints(c.Disks, unusable)), identityOnDisks{st}.Save(identity))
	if err != nil {
		c.Log.Warn("cannot give the disks the server's identity", "err", err)
	}
	l, err := c.Network.Listen(c.Listen)
	if err != nil {
		st.Close()
		return nil, lcfs.E("listen", lcfs.Invalid, err)
	}
	prober := reach.New(id, c.Network.Dial)
	s := &Server{
		cfg: c, identity: identity, id: id, log: c.Log, store: st, listener: l, keys: pki.NewServerKeys(id),
		peers: client.NewData(client.Config{CID: identity.CID, Zone: c.Zone, Log: c.Log, Network: c.Network,
			DialFailed: prober.Doubt}),
		prober: prober, process: rand.Uint64() | 1, wasTold: wasTold, toward: slices.Concat(c.Masters, known),
		buffers: buf.New(c.MemoryLimit), strange: pki.NewStrangers(maxStrangers, wire.HelloTimeout),
		masters: client.NewMasters(c.Masters, c.Network.Master(identity)), latency: newDiskLatency(),
		told: &wire.KnownServers{}, slots: newConnSlots(c.Connections), keyed: make(chan struct{}),
		conns: map[net.Conn]pki.Ticket{},
	}
	if s.local, err = c.Network.ListenLocal(identity.CID, id, l.Addr().String()); err != nil {
		c.Log.Warn("no socket for this machine: its mounts read as others do", "err", err)
	}
	for _, l := range []net.Listener{s.listener, s.local} {
		if l != nil {
			s.running.Go(func() { s.acceptConnections(l) })
		}
	}
	return s, nil
}

// close closes all connections and the store, and waits for all goroutines.
func (s *Server) close() {
	s.listener.Close()
	if s.local != nil {
		s.local.Close()
	}
	s.mu.Lock()
	for c := range s.conns {
		c.Close()
	}
	s.conns = nil
	s.mu.Unlock()
	s.store.Stop()
	s.running.Wait()
	s.prober.Close()
	s.peers.Close()
	s.store.Close()
}

// ID returns the server's name in the cluster.
func (s *Server) ID() lcfs.ServerID { return s.id }

// EmptyTrash deletes the files of erased replicas now, until ctx ends.
func (s *Server) EmptyTrash(ctx context.Context) { s.store.EmptyTrash(ctx) }

// Addr returns the HOST:PORT at which peers reach the data plane.
func (s *Server) Addr() string {
	host, port, _ := net.SplitHostPort(s.listener.Addr().String())
	if s.cfg.Advertise == "" {
		if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
			host = ownaddr.Toward(s.toward)
		}
		return net.JoinHostPort(host, port)
	}
	if _, _, err := net.SplitHostPort(s.cfg.Advertise); err == nil {
		return s.cfg.Advertise
	}
	return net.JoinHostPort(s.cfg.Advertise, port)
}

// watchOwnAddr calls end if the machine gets another address in place of announced, before ctx
// ends. A stream to a master on this machine would outlast that.
func (s *Server) watchOwnAddr(ctx context.Context, announced string, end func()) {
	bound, _, _ := net.SplitHostPort(s.listener.Addr().String())
	if s.cfg.Advertise != "" || !net.ParseIP(bound).IsUnspecified() {
		return
	}
	host, _, _ := net.SplitHostPort(announced)
	if ownaddr.AwaitSuccessor(ctx, host, func() bool { return true }) != "" && s.Addr() != announced {
		end()
	}
}

// masterTime returns master time.
func (s *Server) masterTime() time.Time { return time.Now().Add(time.Duration(s.clock.Load())) }

func (s *Server) acceptConnections(l net.Listener) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			s.log.Warn("accept connection", "err", err)
			time.Sleep(acceptPause)
			continue
		}
		stranger := s.strange.Enter(conn)
		s.mu.Lock()
		if s.conns == nil {
			conn.Close()
		} else {
			s.conns[conn] = pki.Ticket{}
		}
		s.mu.Unlock()
		s.running.Go(func() {
			s.serveConnection(conn, stranger)
			stranger.Leave()
			conn.Close()
			s.mu.Lock()
			delete(s.conns, conn)
			s.mu.Unlock()
		})
	}
}

// serveConnection serves one data connection until it ends.
func (s *Server) serveConnection(conn net.Conn, stranger *pki.Stranger) {
	select {
	case <-s.keyed:
	case <-time.After(keysPatience): // the peer is then refused for lack of keys
	}
	c, err := wire.AcceptData(conn, s.identity.CID, s.keys, s.masterTime())
	if lcfs.KindOf(err) == lcfs.Unavailable {
		return // the peer only checked that this server is up
	}
	if err != nil {
		s.log.Warn("data connection refused", "peer", conn.RemoteAddr().String(), "err", err)
		return
	}
	c.Patience = writePatience
	known := false
	c.Known = func() error {
		err := s.admitPeer(conn, c.Ticket, stranger)
		known = err == nil
		return err
	}
	defer func() {
		if known {
			s.slots.release(c.Ticket)
		}
	}()
	for {
		f, err := c.ReadFrame(0)
		if err == nil {
			switch f.Op {
			case wire.OpOpen:
				err = s.serveChain(conn, c, f)
			case wire.OpRead, wire.OpReadParity, wire.OpLeaves, wire.OpParityRoots, wire.OpFile:
				err = s.serveRead(c, f)
			default:
				err = lcfs.Errorf("serve", lcfs.Invalid, "operation %d without a chain", f.Op)
			}
		}
		if err != nil {
			if err != io.EOF && lcfs.KindOf(err) != lcfs.Unavailable {
				s.log.Warn("data connection ended", "peer", conn.RemoteAddr().String(), "err", err)
			}
			return
		}
	}
}

// admitPeer takes a place for an authenticated peer.
func (s *Server) admitPeer(conn net.Conn, t pki.Ticket, stranger *pki.Stranger) error {
	const op = "accept connection"
	s.mu.Lock()
	if s.conns != nil {
		s.conns[conn] = t
	}
	s.mu.Unlock()
	if s.keys.Ended(&t) {
		// The session ended after the ticket was checked, and endSessions may have missed this
		// connection.
		return lcfs.Errorf(op, lcfs.Unauthenticated, "the session has ended")
	}
	if err := s.slots.acquire(t); err != nil {
		return err
	}
	if !stranger.Leave() {
		s.slots.release(t)
		return lcfs.Errorf(op, lcfs.Unavailable, "the peer took too long to authenticate")
	}
	return nil
}

// endSessions refuses these sessions from now on and closes their connections.
func (s *Server) endSessions(sessions [][]byte) {
	ended := make([]lcfs.SessionID, 0, len(sessions))
	for _, sid := range sessions {
		if len(sid) == len(lcfs.SessionID{}) {
			ended = append(ended, lcfs.SessionID(sid))
		}
	}
	s.keys.End(s.masterTime(), ended...)
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn, t := range s.conns {
		if s.keys.Ended(&t) {
			// Close may block on a disk from which a file is being sent
			s.running.Go(func() { conn.Close() })
		}
	}
}

// reply answers the request f; a nil err means success.
func (s *Server) reply(c *wire.DataConn, f wire.Frame, err error, payload []byte) error {
	f.Op, f.Kind, f.Count = wire.OpReply, 0, 0
	if err != nil {
		payload = wire.AppendFailure(nil, err, s.id)
		if f.Kind = lcfs.KindOf(err); f.Kind == lcfs.Other {
			f.Kind = lcfs.IO
		}
	}
	return c.WriteFrame(f, payload)
}
