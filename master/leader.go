package master

import (
	"context"
	"log/slog"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/access"
	"lcfs/master/internal/admin"
	"lcfs/master/internal/capacity"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/events"
	"lcfs/master/internal/mounts"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/report"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

const (
	loopEvery  = 500 * time.Millisecond
	leastPause = 20 * time.Millisecond // between two rounds of work
	yieldEvery = 10 * time.Minute
)

// leader is one term in which this master leads. It holds all that the masters know beside the
// state, and that knowledge ends with the term.
type leader struct {
	m    *Master
	log  *slog.Logger
	term *term.Term

	mounts    *mounts.Volumes
	servers   *chunkservers.Servers
	replicas  *replicas.Manager
	snapshots *snapshots.Manager
	issuer    *access.Issuer
	capacity  *capacity.Guard
	reporter  *report.Reporter
	admin     *admin.Leader
	rollback  *rollback

	newMaster chan struct{} // a master has registered
}

// beginTerm begins a term, and creates the cluster if there is none. The state has applied all
// entries of earlier terms.
func (m *Master) beginTerm(ctx context.Context, number uint64) (*leader, error) {
	log := m.log.With("term", number)
	l := &leader{m: m, log: log, newMaster: make(chan struct{}, 1)}
	l.term = term.New(ctx, term.Config{Number: number, ID: m.self.ID, CID: m.CID(), State: m.self.State,
		Node: m.self.Node, Log: log, Clock: m.cfg.now, Secrets: m.authority.Secrets, Masters: m.self.Masters,
		Streams: &m.streams})
	l.rollback = newRollback(l)
	l.issuer = &access.Issuer{Term: l.term, Self: m.self, Gate: m.gate, Authority: m.authority,
		TellMasters: l.announceMasters,
		WakeMounts:  func() { l.mounts.WakeResting() },
		Holders:     func() []status.Holder { return l.reporter.Status().Holders() }}
	err := l.ensureClusterAndSelf()
	if err == nil {
		err = l.createParts()
	}
	if err != nil {
		l.term.Stop()
		return nil, err
	}
	l.recordPredecessor()
	l.term.Go(l.term.WatchStalls)
	l.startParts()
	if err := m.gossip.open(m, m.reportSuspect); err != nil {
		m.log.Warn("no gossip", "err", err)
	}
	l.term.Go(l.runReconciler)
	l.term.Go(l.runSweeps)
	l.term.Go(l.countMetadata)
	l.term.Go(l.reconcileMembers)
	l.term.NoteHost(m.self.ID, status.ThisHost())
	l.term.Go(l.term.StoreHosts)
	m.leading.Store(l)
	m.markServing()
	l.log.Info("leading", "sessions", len(l.mounts.ListSessions()))
	return l, nil
}

// createParts creates the parts of the term and connects them.
func (l *leader) createParts() (err error) {
	m := l.m
	l.servers = chunkservers.New(chunkservers.Config{Term: l.term, Network: m.cfg.Network, Gossip: m.gossip.addr,
		Copied: &m.self.Copied, Private: m.cfg.Private})
	l.replicas = replicas.New(l.term, l.servers, &m.self.Copied,
		replicas.Config{CodingLeast: m.cfg.CodingLeast, ShardDelay: m.cfg.ShardDelay})
	l.capacity = capacity.New(l.term, m.self)
	l.mounts, err = mounts.New(mounts.Config{Term: l.term, Servers: l.servers, Chunks: l.replicas, Metrics: m.metrics,
		Ports: l.servers, CheckMemory: l.rollback.checkMountPosition, Fault: m.cfg.Fault, Capacity: l.capacity,
		SyncLog: m.self.SyncLog,
		ShutOut: func(machine string) bool { return l.admin.RefuseMachine(machine) }})
	if err != nil {
		l.servers.Close()
		return err
	}
	l.snapshots = snapshots.New(snapshots.Config{Term: l.term, Mounts: l.mounts, Room: l.replicas,
		IsMasterCrowded: l.capacity.IsCrowded, IsMasterShort: l.capacity.IsAnyScarce, Minute: m.cfg.Minute,
		SyncLog: m.self.SyncLog})
	l.reporter = &report.Reporter{Term: l.term, Self: m.self, Mounts: l.mounts, Servers: l.servers,
		MasterStarts: make(chan struct{}, 1), Capacity: l.capacity,
		Replicas: l.replicas, Snapshots: l.snapshots, Rollback: l.rollback, Certificate: m.gate.Certificate,
		Settings: func() map[string]string { return l.admin.Settings() }}
	l.admin = &admin.Leader{Term: l.term, Self: m.self, Mounts: l.mounts, Replicas: l.replicas, Snapshots: l.snapshots,
		Servers: l.servers, Issuer: l.issuer, Reporter: l.reporter, ServerLeft: l.announceServerLeft}
	return nil
}

func (l *leader) startParts() {
	l.servers.Start(l.replicas)
	l.replicas.Start(l.mounts, l.snapshots)
	l.mounts.Start(l.snapshots)
	l.snapshots.Start()
	l.capacity.Start()
	l.reporter.Start()
	events.New(events.Config{Term: l.term, Cluster: report.NewObserver(l.reporter)}).Start()
}

// stop ends the term. The streams break, and mounts and chunkservers look for the next leader.
func (l *leader) stop() {
	l.m.leading.CompareAndSwap(l, nil)
	l.term.Stop()
	l.servers.Close()
	l.log.Info("no longer leading")
}

// ensureClusterAndSelf makes sure that the state has the cluster, its version and this master's
// row. A private master also ends the sessions of its earlier runs.
func (l *leader) ensureClusterAndSelf() error {
	if !l.term.ReadCluster() {
		if err := l.createCluster(); err != nil {
			return err
		}
		l.term.ReadCluster()
	}
	if err := l.raiseClusterVersion(); err != nil {
		return err
	}
	if err := l.m.authority.ReadSecrets(); err != nil {
		return err
	}
	if err := l.m.self.Dir.Remove(datadir.GenesisFile); err != nil {
		return lcfs.E("lead", lcfs.KindOf(err), err)
	}
	if err := l.recordOwnAddr(); err != nil {
		return err
	}
	if !l.m.cfg.Private {
		return nil
	}
	var over []lcfs.SessionID
	l.term.View(func(v *state.View) {
		for _, s := range v.Sessions() {
			if l.m.cfg.Lives == nil || !l.m.cfg.Lives(s.SID) {
				over = append(over, s.SID)
			}
		}
	})
	for _, sid := range over {
		if _, err := l.term.Propose(&state.EndSession{SID: sid}); err != nil {
			return err
		}
	}
	return nil
}

// createCluster proposes the first command of a new cluster.
func (l *leader) createCluster() error {
	sealed, err := l.m.self.Dir.Read(datadir.GenesisFile)
	if err != nil {
		return lcfs.E("create cluster", lcfs.KindOf(err), err)
	}
	cfg := l.m.cfg
	_, err = l.term.Propose(&state.Init{Cluster: state.Cluster{CID: l.term.CID, Incarnation: 1, Secrets: sealed,
		Settings: state.Settings{
			Replicas: uint8(cfg.Replicas), MinReplicas: uint8(cfg.MinReplicas), EraseAfter: int64(cfg.EraseGrace)}}})
	if err != nil && lcfs.KindOf(err) != lcfs.Exist {
		return err
	}
	return nil
}

// recordOwnAddr records this master's address in the state. The first master of a cluster has no
// row yet, and adds one.
func (l *leader) recordOwnAddr() error {
	want := state.Server{ID: l.term.ID, Role: lcfs.RoleMaster, State: state.ServerAlive, Addr: l.m.self.Addr,
		RaftID: l.term.Node.Peer()}
	old, known := l.m.self.Server(l.term.ID)
	if known && old.State == state.ServerLeft && len(l.term.Node.Members()) > 1 {
		return nil // this master was drained, and elected before its removal; reconcileMembers removes it
	}
	if !known || old.State == state.ServerLeft {
		if err := l.issuer.AddServer(want); err != nil {
			return err
		}
	}
	if old == want {
		return nil
	}
	_, err := l.term.Propose(&state.PutServer{Server: want})
	return err
}

// announceMasters sends the addresses of all masters to the chunkservers and mounts. Otherwise an
// early member would know only the first master, and would be cut off when that master dies.
func (l *leader) announceMasters() {
	l.servers.TellMasters()
	l.mounts.TellMasters()
}

// announceServerLeft changes the gossip key, and sends the new key and the remaining servers to the
// members.
func (l *leader) announceServerLeft() {
	l.m.gossip.rotateKeyIfServerLeft(l.m)
	l.announceMasters()
	l.servers.TellServers()
}

// runReconciler compares the wanted state of replicas and orphans with the present one, until the
// term ends. So a lost message, a restart or a new leader loses no work.
func (l *leader) runReconciler() {
	tick := l.term.Loops().NewTicker(loopEvery)
	defer tick.Stop()
	for {
		select {
		case <-l.term.Done():
			return
		case <-l.term.Work():
		case <-tick.C:
		}
		l.replicas.Reconcile()
		l.mounts.FreeOrphans()
		l.transferLeadIfDiskFull()
		if !l.term.Sleep(leastPause) {
			return
		}
	}
}

// transferLeadIfDiskFull hands the lead to another master if this master's disk has no room for the
// state. If all disks are full, the lead goes round once.
func (l *leader) transferLeadIfDiskFull() {
	now := time.Now().Unix()
	if !l.term.State.IsFull() || now-l.m.yielded.Load() < int64(yieldEvery/time.Second) {
		return
	}
	l.m.yielded.Store(now)
	l.log.Warn("no room for the state here: another master should lead")
	l.term.Node.StepDown()
}
