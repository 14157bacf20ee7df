package master

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/synclog"
	"lcfs/master/internal/access"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/footprint"
	"lcfs/master/internal/local"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/inside"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wait"
)

const fatalTimeout = 5 * time.Second // for an orderly stop after a fatal error

// Master is a running master. It is safe for concurrent use.
type Master struct {
	cfg         Config
	log         *slog.Logger
	self        *local.Master
	gate        *access.Gate
	footprints  *footprint.Table
	authority   *access.Authority
	metrics     *report.Metrics
	web         *report.Web
	gossip      gossip
	parting     divergence
	duplication duplicateCheck
	succession  successorCheck
	inside      *inside.Server // for mounts and chunkservers in this process

	streams  sync.WaitGroup // goroutines that serve streams; they end after the gRPC server
	election election
	leading  atomic.Pointer[leader] // nil while this master does not lead
	serving  chan struct{}          // closed when this master leads or has found the leader
	once     sync.Once              // closes serving
	greeted  atomic.Pointer[string] // address of the leader at which this master has registered
	hasMoved atomic.Bool            // the run ends because the machine has a new address
	yielded  atomic.Int64           // Unix time at which this master gave up the lead because its disk was full
}

// Run runs the master whose data is in c.Dir until ctx ends or a fatal error occurs, and returns
// that error. It calls ready, which may be nil, once the master serves. A master whose state has
// parted from the others', or whose machine has got a new address, starts again as a new Master,
// without another call of ready. A master that finds itself to be a duplicate, or replaced by a
// restore, calls c.KeptOut, and waits for the end of ctx.
//
// Kinds: NotFound if the directory holds no master; Busy, VersionMismatch, Corrupt; NotPermitted if
// c.Private is set and the cluster has other servers.
func Run(ctx context.Context, c Config, ready func(*Master)) error {
	if err := c.Validate(); err != nil {
		return err
	}
	dir, err := datadir.Open(c.Dir, c.ID)
	if err != nil {
		return err
	}
	defer dir.Close()
	syncLog, err := openSyncLog(c, dir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var once sync.Once
	readyOnce := func(m *Master) {
		if ready != nil {
			once.Do(func() { ready(m) })
		}
	}
	for err = errAnew; errors.Is(err, errAnew) && ctx.Err() == nil; {
		if err = dir.Forget(); err == nil {
			err = runOnce(ctx, cancel, newMaster(c, dir, syncLog), readyOnce)
		}
	}
	if errors.Is(err, errAnew) {
		err = nil
	}
	return cmp.Or(fatalCause(ctx), err)
}

func newMaster(c Config, dir *datadir.Dir, syncLog *synclog.Log) *Master {
	m := &Master{cfg: c, log: c.logger(), serving: make(chan struct{})}
	m.parting.m, m.duplication.m, m.succession.m = m, m, m
	m.self = &local.Master{ID: lcfs.ServerID(dir.Identity.ID), Dir: dir, Network: c.Network, Log: m.log,
		Told: c.Masters, SyncLog: syncLog, Zone: c.Zone, Standby: c.Standby,
		Process: rand.Uint64(), Private: c.Private, Parted: m.parting.describe,
		Version: cmp.Or(c.Version, version.Current())}
	m.gate = access.NewGate(m.self, func() bool { return m.leading.Load() != nil })
	m.authority = access.NewAuthority(m.self, m.gate, c.CertificateLife)
	m.metrics = report.NewMetrics(m.self, c.Version, func() *report.Reporter {
		if l := m.leading.Load(); l != nil {
			return l.reporter
		}
		return nil
	})
	return m
}

func runOnce(ctx context.Context, cancel func(error), m *Master, ready func(*Master)) (err error) {
	m.self.SyncLog.SetGuard(m.allowsSyncLog)
	done := make(chan error, 1)
	go func() {
		err := m.run(ctx, cancel, ready)
		switch {
		case err != nil:
		case m.succession.found.Load() != nil:
			err = m.succession.keepReportingSuccessor(ctx)
		case m.duplication.original.Load() != nil:
			m.duplication.keepReportingDuplicate(ctx)
		}
		done <- err
	}()
	select {
	case err = <-done:
		return err
	case <-ctx.Done():
		return awaitStop(ctx, done)
	}
}

// awaitStop returns the result of a master whose context has ended, unless it takes too long.
func awaitStop(ctx context.Context, done <-chan error) error {
	limit := time.Minute
	if fatalCause(ctx) != nil { // a hanging disk may block the orderly stop
		limit = fatalTimeout
	}
	late, watch := wait.After(limit)
	defer watch.Stop()
	select {
	case err := <-done:
		return err
	case <-late:
		return lcfs.Errorf("stop master", lcfs.Other, "the master does not stop in time")
	}
}

// fatalCause returns the error that stops the master. It returns nil if the master runs or was told
// to stop.
func fatalCause(ctx context.Context) error {
	if e, ok := context.Cause(ctx).(*lcfs.Error); ok {
		return e
	}
	return nil
}

// prepareAuthority fails if this master's key does not open the secrets. Such a master would vote
// and win elections, but could neither lead nor make a backup that opens.
func (m *Master) prepareAuthority() error {
	if err := m.authority.ReadSecrets(); lcfs.KindOf(err) == lcfs.Unauthenticated {
		return datadir.BadKeyError(m.cfg.Dir)
	}
	if err := m.authority.RenewOwn(time.Now()); err != nil { // the other masters refuse an expired certificate
		m.log.Warn("own certificate not renewed", "err", err)
	}
	return nil
}

// run opens the listener, the state and the log, and serves until ctx ends.
func (m *Master) run(ctx context.Context, fatal func(error), ready func(*Master)) (err error) {
	if isReplaced, err := m.succession.readMark(); isReplaced || err != nil {
		return err
	}
	listener, err := m.cfg.Network.Listen(m.cfg.Listen)
	if err != nil {
		return lcfs.E("listen", lcfs.KindOf(err), err)
	}
	if m.self.Addr, err = m.cfg.advertisedAddr(listener.Addr().String()); err != nil {
		return errors.Join(err, listener.Close())
	}
	forGRPC, forRaft, forEnrol, forLanes := pki.SplitLane(listener, m.self.Dir.Identity.ServerTLSEnrol())
	defer forGRPC.Close()
	defer forEnrol.Close()
	defer forLanes.Close()
	stop := func(err error) {
		m.log.Error("this master cannot go on", "err", err)
		fatal(lcfs.E("run master", lcfs.KindOf(err), err))
	}
	halt := func(err error) {
		stop(err)
		select {} // the state panics if Fatal returns; Run stops waiting for this goroutine
	}
	m.self.State, err = state.Open(state.Config{Dir: m.cfg.Dir, Log: m.log, Fault: m.cfg.Fault, Fatal: halt,
		Loops: wait.LoopsOf(ctx)})
	if err != nil {
		return errors.Join(err, forRaft.Close())
	}
	defer func() { err = errors.Join(err, m.self.State.Close()) }()
	if err := m.prepareAuthority(); err != nil {
		return errors.Join(err, forRaft.Close())
	}
	if err := m.CheckPrivate(); err != nil {
		return errors.Join(err, forRaft.Close())
	}
	if err := m.refuseOlderMasters(ctx); err != nil {
		return errors.Join(err, forRaft.Close())
	}
	if m.duplication.askAtRecordedAddr(ctx) {
		return forRaft.Close()
	}
	stream := &raftStream{Listener: forRaft, m: m}
	m.self.Node, err = consensus.Open(consensus.Config{ID: m.self.ID, Dir: m.self.Dir.File(datadir.LogDir),
		Stream: stream, Addr: m.self.Addr, Log: m.log, Fault: m.cfg.Fault, Fatal: stop, CatchUpTime: m.cfg.CatchUp,
		SnapshotBytes: m.cfg.SnapshotBytes, Loops: wait.LoopsOf(ctx)}, m.self.State)
	if err != nil {
		return errors.Join(err, forRaft.Close())
	}
	defer func() { err = errors.Join(err, m.self.Node.Close()) }()
	stream.node.Store(m.self.Node)
	if _, err := os.Stat(m.self.Dir.File(datadir.GenesisFile)); err == nil && len(m.self.Node.Members()) == 0 {
		if err := m.self.Node.Bootstrap(); err != nil {
			return err
		}
	}
	switch err := m.serve(ctx, forGRPC, forEnrol, forLanes, ready); {
	case err != nil:
		return err
	case m.succession.found.Load() != nil:
		m.succession.recordLateChanges()
	case m.parting.kept.Load():
		return m.parting.leaveConsensus()
	case m.hasMoved.Load():
		return errAnew
	}
	return nil
}

// followLeadership begins a term whenever raft elects this master, and ends the term when the
// master loses the lead. It returns when ctx ends.
func (m *Master) followLeadership(ctx context.Context) {
	var l *leader
	for {
		_, self, term := m.self.Node.Leader()
		if l != nil && (!self || term != l.term.Number || ctx.Err() != nil) {
			l.stop()
			l = nil
		}
		if self && l == nil {
			m.succession.askOtherMasters(ctx) // before the term can confirm a write
			_, stillLeads, now := m.self.Node.Leader()
			self = stillLeads && now == term // otherwise Changes has a signal
		}
		if ctx.Err() != nil {
			return
		}
		if self && l == nil {
			var err error
			if l, err = m.beginTerm(ctx, term); err != nil {
				m.log.Error("cannot lead", "term", term, "err", err)
			}
		}
		var retry <-chan time.Time
		if self && l == nil {
			retry = time.After(time.Second)
		}
		select {
		case <-m.self.Node.Changes():
		case <-retry:
		case <-ctx.Done():
		}
	}
}

func (m *Master) markServing() { m.once.Do(func() { close(m.serving) }) }

func (m *Master) isServing() bool {
	select {
	case <-m.serving:
		return true
	default:
		return false
	}
}

// currentLeader returns the present term. If this master does not lead, it returns Kind Unavailable
// with the leader's name and address.
func (m *Master) currentLeader() (*leader, error) {
	if l := m.leading.Load(); l != nil {
		return l, nil
	}
	id, self, _ := m.self.Node.Leader()
	if id == "" || self {
		return nil, lcfs.Errorf("find leader", lcfs.Unavailable, "the masters have no leader at the moment")
	}
	e := lcfs.Errorf("find leader", lcfs.Unavailable, "%s at %s leads, not %s", id, m.self.MasterAddr(id), m.self.ID)
	e.Server = id
	return nil, e
}

// Addr returns the HOST:PORT under which other processes reach this master.
func (m *Master) Addr() string { return m.self.Addr }

// Network returns the network over which mounts and chunkservers in this process reach this master.
func (m *Master) Network() client.Network {
	return client.Network{Inside: map[string]*inside.Server{m.self.Addr: m.inside}}
}

// HTTPAddr returns the HOST:PORT of metrics and health, or "" if the master does not serve them.
func (m *Master) HTTPAddr() string { return m.web.HTTP }

// CID returns the id of this master's cluster.
func (m *Master) CID() lcfs.ClusterID { return m.self.CID() }

// CreateToken makes a token with which one machine can join in a role, once, within ttl. The token
// is a secret. Kinds: Invalid; Unavailable if another master leads.
func (m *Master) CreateToken(role lcfs.Role, ttl time.Duration) (string, error) {
	l, err := m.currentLeader()
	if err != nil {
		return "", err
	}
	return l.issuer.CreateToken(lcfs.FirstVolume, role, ttl, 1)
}

// Dismiss takes out a server that has enrolled and never served, for example because its joining
// was interrupted. With an empty id it takes out all such chunkservers. Kind Unavailable if another
// master leads.
func (m *Master) Dismiss(id lcfs.ServerID) error {
	l, err := m.currentLeader()
	if err != nil {
		return err
	}
	return l.admin.Dismiss(id)
}

// TakeLastSnapshot keeps the changes of the running minute in a recent snapshot, if all mounts have
// ended. A lone master needs that before it stops, as no other one leads in the next minute.
func (m *Master) TakeLastSnapshot() {
	l := m.leadsWithoutMounts()
	if l == nil {
		return
	}
	if err := l.snapshots.TakeLastRecent(); err != nil {
		m.log.Warn("the last changes get their snapshot only at the next start", "err", err)
	}
}

// EraseUnused erases the unused chunks at once, if all mounts have ended, and reports whether they
// have. A lone master does that before it stops.
func (m *Master) EraseUnused(ctx context.Context) bool {
	l := m.leadsWithoutMounts()
	if l != nil {
		l.replicas.EraseUnused(ctx)
	}
	return l != nil
}

// leadsWithoutMounts returns the leader if this master leads and no session is left, or else nil.
func (m *Master) leadsWithoutMounts() (l *leader) {
	m.self.State.View(func(v *state.View) {
		if len(v.Sessions()) == 0 {
			l = m.leading.Load()
		}
	})
	return l
}

// Finished reports whether no closed chunk waits for its last bytes.
func (m *Master) Finished() (yes bool) {
	m.self.State.View(func(v *state.View) { yes = len(v.UnfinalizedChunks(0, 1)) == 0 })
	return yes
}

func (m *Master) String() string { return fmt.Sprintf("%s at %s", m.self.ID, m.self.Addr) }

// StateSum returns the index of the newest log entry in a master's state, and a checksum of all
// changes up to that entry. Masters with the same index and different sums have different states.
func StateSum(m *Master) (index, sum uint64) { return m.self.State.Sum(math.MaxUint64) }

// Chunk is the row of a chunk in a master's state.
type Chunk = state.Chunk

// Chunks returns the first few thousand chunks of a master's state, for tests.
func Chunks(m *Master) (rows []Chunk) {
	m.self.State.View(func(v *state.View) { rows = v.Chunks(0, state.MaxList) })
	return rows
}

// Reservation is the row of a session's room in a project.
type Reservation = state.Reservation

// Reservations returns the reservations in a master's state, for tests.
func Reservations(m *Master) (rows []Reservation) {
	m.self.State.View(func(v *state.View) { rows = v.Reservations() })
	return rows
}
