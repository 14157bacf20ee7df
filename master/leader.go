package master

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/events"
	"lcfs/master/internal/mounts"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

const (
	loopEvery  = 500 * time.Millisecond
	leastPause = 20 * time.Millisecond // between two rounds of work
	yieldEvery = 10 * time.Minute
)

// leader is one term of this master as the leader. All that the masters know beside the state
// is in it, and goes with it.
type leader struct {
	m    *Master
	log  *slog.Logger
	term *term.Term

	mounts    *mounts.Mounts
	servers   *chunkservers.Servers
	replicas  *replicas.Manager
	snapshots *snapshots.Manager

	newMaster chan struct{} // a master has registered
	asking    sync.Mutex    // held while other masters are asked what they understand
	replacing sync.Mutex    // held by replaceAuthority
	issuing   sync.RWMutex  // locked while it is settled which certificates still count
	reports   atomic.Pointer[masterReports]
	memory    *memory
	seen      statusCache
	forecast  forecast
}

// lead begins a term: everything of earlier terms is applied. It makes the cluster if there is
// none.
func (m *Master) lead(ctx context.Context, number uint64) (*leader, error) {
	log := m.log.With("term", number)
	l := &leader{m: m, log: log,
		term: term.New(ctx, term.Config{Number: number, ID: m.id, CID: m.CID(), State: m.state, Node: m.node, Log: log,
			Clock: m.cfg.now, Secrets: m.secrets.Load, Masters: m.masters, Streams: &m.streams}),
		newMaster: make(chan struct{}, 1)}
	l.memory = newMemory(l)
	err := l.prepare()
	if err == nil {
		err = l.join()
	}
	if err != nil {
		l.term.Stop()
		return nil, err
	}
	if err := m.gossip.open(m, m.suspect); err != nil {
		m.log.Warn("no gossip", "err", err)
	}
	l.term.Go(l.work)
	l.term.Go(func() { sweep(l) })
	l.term.Go(l.addMembers)
	l.term.Go(func() { watchMasters(l) })
	l.term.Go(func() { l.supportsCommand(&state.FreeOrphans{}) }) // the newest command
	m.leading.Store(l)
	m.isServing()
	l.log.Info("leading", "sessions", len(l.mounts.ListSessions()))
	return l, nil
}

// join makes the parts of the term and tells them of one another.
func (l *leader) join() (err error) {
	m := l.m
	l.servers = chunkservers.New(chunkservers.Config{Term: l.term, Network: m.cfg.Network, Gossip: m.gossip.addr,
		Copied: &m.copied})
	l.replicas = replicas.New(l.term, l.servers, &m.copied)
	l.mounts, err = mounts.New(mounts.Config{Term: l.term, Servers: l.servers, Chunks: l.replicas, Metrics: m.metrics,
		Understood: l.supportsCommand, ShutOut: l.refuseMachine, CheckMemory: l.memory.checkMount, Fault: m.cfg.Fault})
	if err != nil {
		l.servers.Close()
		return err
	}
	l.snapshots = snapshots.New(snapshots.Config{Term: l.term, Understood: l.supportsCommand, Mounts: l.mounts,
		Room: l.replicas})
	l.servers.Start(l.replicas)
	l.replicas.Start(l.mounts, l.snapshots)
	l.mounts.Start()
	l.snapshots.Start()
	events.New(events.Config{Term: l.term, Cluster: &observer{leader: l}, Understood: l.supportsCommand}).Start()
	return nil
}

// stop ends the term: streams break, and mounts and chunkservers look for the next leader.
func (l *leader) stop() {
	l.m.leading.CompareAndSwap(l, nil)
	l.term.Stop()
	l.servers.Close()
	l.log.Info("no longer leading")
}

// prepare makes the state fit to lead with.
func (l *leader) prepare() error {
	if !l.term.ReadCluster() {
		if err := l.create(); err != nil {
			return err
		}
		l.term.ReadCluster()
	}
	if err := l.m.readSecrets(); err != nil {
		return err
	}
	if err := l.m.dir.remove(genesisFile); err != nil {
		return lcfs.E("lead", lcfs.KindOf(err), err)
	}
	if err := l.putSelf(); err != nil {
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

// create is what the first master does when its cluster does not exist yet.
func (l *leader) create() error {
	sealed, err := l.m.dir.read(genesisFile)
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

// putSelf notes where this master is. The first one enrols itself with a token of its own.
func (l *leader) putSelf() error {
	want := state.Server{ID: l.term.ID, Role: lcfs.RoleMaster, State: state.ServerAlive, Addr: l.m.addr,
		RaftID: l.term.Node.Peer()}
	var old state.Server
	var known bool
	l.term.View(func(v *state.View) { old, known = v.Server(l.term.ID) })
	if known && old.State == state.ServerLeft && len(l.term.Node.Members()) > 1 {
		return nil // drained, and elected before it was out: addMembers sees to that
	}
	if !known || old.State == state.ServerLeft {
		if err := l.admit(want); err != nil {
			return err
		}
	}
	if old == want {
		return nil
	}
	_, err := l.term.Propose(&state.PutServer{Server: want})
	return err
}

// admit enrols a server that has a certificate already, with a token of the leader's own.
func (l *leader) admit(s state.Server) error {
	token := state.Token{Hash: pki.TokenHash(pki.NewTokenSecret()), Role: s.Role,
		Expiry: time.Now().Add(time.Hour).UnixNano()}
	if _, err := l.term.Propose(&state.CreateToken{Token: token}); err != nil {
		return err
	}
	_, err := l.term.Propose(&state.Enrol{Token: token.Hash, Server: s})
	return err
}

// tellMasters tells chunkservers and mounts where all masters are. Those who came before the others
// would otherwise know only the first, and be lost with it.
func (l *leader) tellMasters() {
	l.servers.TellMasters()
	l.mounts.TellMasters()
}

// work compares what should be with what is, over and over: a lost message, a restart or a
// new leader changes nothing.
func (l *leader) work() {
	tick := time.NewTicker(loopEvery)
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
		l.yield()
		select {
		case <-l.term.Done():
			return
		case <-time.After(leastPause):
		}
	}
}

// yield hands the lead to another master when there is no room for the state here. If there is none
// elsewhere either, the lead goes round once.
func (l *leader) yield() {
	now := time.Now().Unix()
	if !l.term.State.Full() || now-l.m.yielded.Load() < int64(yieldEvery/time.Second) {
		return
	}
	l.m.yielded.Store(now)
	l.log.Warn("no room for the state here: another master should lead")
	l.term.Node.StepDown()
}
