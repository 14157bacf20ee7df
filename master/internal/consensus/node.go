package consensus

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// Node is one master's member of the raft group. Node is safe for concurrent use.
type Node struct {
	cfg         Config
	peer        string // this node's name for raft
	raft        *raft.Raft
	transport   *transport
	streams     *streamLayer
	log         *logstore.Store
	vote        *voteFile
	snapshots   *snapshotStore
	applier     *applier
	rejoin      *rejoin
	comparer    *stateComparer
	singleVoter *singleVoter
	started     chan struct{} // closed once all fields above are set

	gained chan bool // raft's reports on this node's leadership
	term   atomic.Uint64
	missed atomic.Int32 // rounds since a majority could connect to this node; see watchReach
	// the newest term in which this node has given up the lead because its disk did not answer
	ceded   atomic.Uint64
	cededAt atomic.Pointer[time.Time] // nil: never
	changes chan struct{}
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	ended   sync.WaitGroup

	gate gate

	changing  wait.Mutex // held while the members change
	verifying sync.Mutex
	running   bool         // a goroutine runs checks; guarded by verifying
	next      *leaderCheck // the check that has not begun yet; guarded by verifying
}

// Open starts the node. It first checks the directory, and refuses any damage beyond the traces of
// a crash, with kind Corrupt and the remedy. If the machine's state is older than the start of the
// log, Open restores it from a snapshot. A node with a new directory waits for Bootstrap, or for a
// leader to add it.
func Open(cfg Config, machine Machine) (_ *Node, err error) {
	if err := cfg.validateAndSetDefaults(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = cfg.Stream.Close()
		}
	}()
	n := &Node{cfg: cfg, gained: make(chan bool, 16), changes: make(chan struct{}, 1), started: make(chan struct{})}
	n.comparer = &stateComparer{n: n, doubts: make(chan struct{}, 1)}
	n.singleVoter = newSingleVoter(n)
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.applier = &applier{machine: machine, stop: n.ctx.Done(), fault: cfg.Fault}
	n.applier.applied.Store(machine.AppliedIndex())
	if n.snapshots, err = openSnapshots(&n.cfg, n.applier); err != nil {
		return nil, err
	}
	n.snapshots.install = n.comparer.checkInstall
	if n.log, err = n.openLog(); err != nil {
		return nil, err
	}
	_, last := n.log.Bounds()
	snapshot, _, _ := n.snapshots.nthNewest(0)
	fresh := last == 0 && snapshot == 0 && !n.log.HasSegments()
	if n.vote, err = openVote(disk.OS{}, cfg.Dir, fresh, cfg.Fatal); err != nil {
		return nil, errors.Join(err, n.log.Close())
	}
	n.vote.fault, n.vote.await = cfg.Fault, n.pauseForRoom
	n.peer = n.vote.peerName(cfg.ID)
	if err = n.reconcileLogAndState(); err != nil {
		return nil, errors.Join(err, n.log.Close(), n.vote.file.Close())
	}
	if err = n.start(); err != nil {
		return nil, errors.Join(err, n.log.Close(), n.vote.file.Close())
	}
	return n, nil
}

func (n *Node) openLog() (*logstore.Store, error) {
	return logstore.Open(logstore.Config{
		FS: disk.Direct{}, Dir: filepath.Join(n.cfg.Dir, "log"), FirstSize: n.cfg.SegmentSize / 8,
		SegmentSize: n.cfg.SegmentSize,
		SyncTimeout: n.cfg.SyncTimeout, Fault: n.cfg.Fault, Fatal: n.cfg.Fatal,
		AwaitRoom: func() bool { <-n.started; return n.isOnlyVoter() && n.pauseForRoom() },
		Snapshot:  func() (uint64, uint64) { index, term, _ := n.snapshots.nthNewest(0); return index, term },
		Keep:      func() uint64 { index, _, _ := n.snapshots.nthNewest(1); return index },
		Replace:   n.comparer.checkReplace,
	})
}

// pauseForRoom pauses for a moment, in which a full disk may get room. It returns false once the
// node is being closed.
func (n *Node) pauseForRoom() bool { return wait.Sleep(n.ctx, logstore.RoomPause) == nil }

// reconcileLogAndState makes snapshots, log and state agree. If the log still has the entry that
// the state has reached, raft goes on from there and reads nothing before it; otherwise the state
// is restored from a snapshot.
func (n *Node) reconcileLogAndState() error {
	if err := n.log.MatchSnapshot(); err != nil {
		return err
	}
	first, last := n.log.Bounds()
	applied := n.applier.applied.Load()
	snapshot, _, _ := n.snapshots.nthNewest(0)
	switch {
	case applied > max(last, snapshot):
		return lcfs.Errorf("open log", lcfs.Corrupt,
			"the state has entry %d but the log in %s ends at %d: entries were lost",
			applied, n.cfg.Dir, max(last, snapshot)).WithRemedy(logstore.RejoinRemedy)
	case applied == snapshot:
		return nil
	case first > 0 && applied >= first:
		if found, err := n.startRaftAfter(applied); found || err != nil {
			return err
		}
	}
	if err := n.snapshots.restoreNewest(); err != nil {
		return err
	}
	return n.log.MatchSnapshot() // the restored snapshot may be the older one
}

// startRaftAfter makes raft start after the given entry of the log. found is false if the members
// at that entry are no longer known.
func (n *Node) startRaftAfter(index uint64) (found bool, err error) {
	var e raft.Log
	if err := n.log.GetLog(index, &e); err != nil {
		return false, err
	}
	meta := &raft.SnapshotMeta{Version: 1, ID: "state", Index: index, Term: e.Term}
	list, err := n.snapshots.FileSnapshotStore.List()
	if err != nil {
		return false, lcfs.E("open log", lcfs.IO, err)
	}
	for _, s := range list {
		// a later snapshot's members also held at index, unless they changed after it
		if s.ConfigurationIndex <= index && s.ConfigurationIndex > meta.ConfigurationIndex {
			meta.Configuration, meta.ConfigurationIndex = s.Configuration, s.ConfigurationIndex
		}
	}
	for _, i := range n.log.ConfigIndexes() {
		if i <= index && i > meta.ConfigurationIndex {
			if err := n.log.GetLog(i, &e); err != nil {
				return false, err
			}
			meta.Configuration, meta.ConfigurationIndex = raft.DecodeConfiguration(e.Data), i
		}
	}
	if meta.ConfigurationIndex == 0 {
		return false, nil
	}
	n.snapshots.start = meta
	return true, nil
}

func (n *Node) start() error {
	n.streams = newStreamLayer(n.ctx, n.cfg.Stream, n.peer, func() (uint64, uint64) {
		_, last := n.log.Bounds()
		return last, n.applier.applied.Load()
	}, n.answerProgress)
	log := newLogger(n.cfg.Log)
	n.rejoin = newRejoin(n)
	n.transport = &transport{streams: n.streams, rejected: map[raft.ServerID]bool{},
		answered: map[lcfs.ServerID]time.Time{}, led: map[lcfs.ServerID]time.Time{},
		sizes: map[raft.ServerID]int{}, rejoin: n.rejoin, admitted: make(chan raft.RPC)}
	n.transport.votes = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: dialOnly{n.streams}, MaxPool: 0, Timeout: 10 * time.Second, Logger: log,
	})
	n.transport.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.streams, MaxPool: 3, MaxRPCsInFlight: 1, Timeout: 10 * time.Second, Logger: log,
	})
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.peer)
	c.Logger = log
	beat := heartbeat
	if n.cfg.Loops != nil {
		beat = loneHeartbeat
	}
	c.HeartbeatTimeout, c.LeaderLeaseTimeout = beat, beat
	c.ElectionTimeout = beat * 3 / 2 // disks have to sync the votes
	c.MaxAppendEntries = raftBatch   // raft allocates for this many entries with each commit
	c.BatchApplyCh = true
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.ShutdownOnRemove = false
	c.TrailingLogs = 1 // the log store itself keeps the entries after the older snapshot
	c.SnapshotThreshold, c.SnapshotInterval = 1<<62, 24*time.Hour
	c.NotifyCh = n.gained
	var err error
	if n.raft, err = raft.NewRaft(c, n.applier, n.log, n.vote, n.snapshots, n.transport); err != nil {
		return errors.Join(lcfs.E("start consensus", lcfs.Other, err), n.transport.Close())
	}
	n.snapshots.start = nil
	close(n.started)
	n.ended.Go(n.transport.forwardMessages)
	if len(n.otherVoters()) > 0 {
		n.ended.Go(n.rejoin.run)
	} else if err := n.rejoin.finish(false); err != nil {
		return err
	}
	n.ended.Go(n.watchLeadership)
	n.ended.Go(n.watchDisk)
	n.ended.Go(n.watchReach)
	n.ended.Go(n.comparer.compareRegularly)
	n.ended.Go(n.compactLog)
	n.ended.Go(n.singleVoter.run)
	if n.isOnlyVoter() {
		return n.hastenElection()
	}
	return nil
}

// Bootstrap makes the node of a new directory the first and only member; it leads soon after. Kind
// Exist if the directory belongs to a cluster already.
func (n *Node) Bootstrap() error {
	if _, last := n.log.Bounds(); last == 0 {
		// an earlier attempt may have been cut off between saving the term and the first entry
		if err := n.vote.resetUnusedTerm(); err != nil {
			return err
		}
	}
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(n.peer),
		Address: raft.ServerAddress(n.peer)}}}
	err := n.raft.BootstrapCluster(members).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return lcfs.Errorf("start cluster", lcfs.Exist, "%s belongs to a cluster already", n.cfg.Dir)
	}
	if err != nil {
		return lcfs.E("start cluster", lcfs.Other, err)
	}
	return n.hastenElection()
}

// isOnlyVoter reports whether this node is the only voter. No other master can then take the lead
// away: even a second voter that was just added needs this node's vote.
func (n *Node) isOnlyVoter() bool {
	voters, self := 0, false
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters++
			self = self || string(s.ID) == n.peer
		}
	}
	return voters == 1 && self
}

// hastenElection makes a lone voter lead at once; raft would first wait for a leader's heartbeat.
// Unlike startElection, it does not end a term that raft has begun by itself on a slow machine.
func (n *Node) hastenElection() error {
	usual := n.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	// When the timeout gets shorter, a follower checks at once whether it has heard of a leader.
	if err := errors.Join(n.raft.ReloadConfig(longer), n.raft.ReloadConfig(usual)); err != nil {
		return lcfs.E("start consensus", lcfs.Other, err)
	}
	return nil
}

// startElection makes a lone voter lead in a new term.
func (n *Node) startElection() error {
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	var resp raft.TimeoutNowResponse
	if err := n.transport.TimeoutNow(raft.ServerID(n.peer), raft.ServerAddress(n.peer), req, &resp); err != nil {
		return lcfs.E("start consensus", lcfs.Other, err)
	}
	return nil
}

// StepDown hands the lead to another master if it can.
func (n *Node) StepDown() {
	if n.leadingTerm() == 0 || n.isOnlyVoter() {
		return
	}
	if err := n.raft.LeadershipTransfer().Error(); err != nil {
		n.cfg.Log.Info("nobody took the lead over", "err", err)
	}
}

// Close stops the node. It hands the lead to another master if it can, answers the calls under way
// and releases the directory. The node does not call the Machine after Close has returned.
func (n *Node) Close() error {
	n.StepDown()
	if !n.gate.close() {
		return nil
	}
	return errors.Join(n.stopRaft(), n.closeResources())
}

// stopRaft ends raft and all goroutines.
func (n *Node) stopRaft() error {
	n.cancel()
	err := n.raft.Shutdown().Error()
	n.ended.Wait()
	return err
}

// closeResources closes the transport, the log and the vote file.
func (n *Node) closeResources() error {
	return errors.Join(n.transport.Close(), n.log.Close(), n.vote.file.Close())
}
