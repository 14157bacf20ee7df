package chunkservers

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Config holds the parts of the master that Servers needs.
type Config struct {
	Term    *term.Term
	Network client.Network
	Gossip  func() string  // HOST:PORT of this master's gossip, "" if there is none
	Copied  *atomic.Uint64 // counts the bytes of replicas that were copied and verified
	Private bool           // the cluster belongs to one mount, on one machine
}

// Repair is notified of chunks whose replicas have changed.
type Repair interface{ CheckSoon(lcfs.ChunkID) }

// Servers holds the leader's knowledge of the chunkservers that is not in the replicated state.
type Servers struct {
	cfg     Config
	term    *term.Term
	log     *slog.Logger
	peers   *client.Data // reads from chunkservers
	repair  Repair
	changed chan struct{} // signals that followers may need an update

	comparing chan struct{} // semaphore: one element per running comparison
	findings  portFindings

	mu        sync.Mutex
	found     time.Time // the latest of the servers' first attachments, by Term.RunningClock
	byID      map[lcfs.ServerID]*server
	lists     []*serverList // the recent lists of this term, the current one last
	followers map[*follower]struct{}
}

// server is the record of one chunkserver. Servers.mu guards it.
type server struct {
	stream  *Stream   // nil while the server is not connected
	heard   time.Time // the last message, or the start of the term, by Term.RunningClock
	hint    bool      // gossip or a mount says that the server may be dead
	probing bool
	probed  time.Time // when the last probe began
	// the last probe could not connect; matters only until the server attaches
	unreachable bool
	missed      time.Time // when the server was last away or suspect
	attaching   bool      // a stream has been admitted, and is not the server's stream yet
	refused     refusedProcess
	refusal     refusal
	Info
}

// Info describes a chunkserver to other packages.
type Info struct {
	Here      bool   // the server has a stream now
	Attached  bool   // the server has attached in this term
	Suspect   bool   // mounts are told to avoid the server
	Silent    string // the reason that the last probe gave for the server's silence
	Listens   bool   // the last probe could connect
	Version   string // of lcfs, as of its last stream in this term
	Usage     *wire.Usage
	FirstNew  lcfs.ChunkID // state.View.NextChunk when the server last attached
	Written   int64        // state.View.BytesWritten when Usage arrived
	Trouble   string       // the error that came with Usage: disks that do not answer
	Ports     Ports
	Duplicate *status.Duplicate // nil if the server runs once
	Refusal   *status.Refusal   // nil unless the server or the leader refuses the other
}

// New returns a Servers with a record for each chunkserver in the state. None has a stream yet.
func New(c Config) *Servers {
	all := &Servers{cfg: c, term: c.Term, log: c.Term.Log, byID: map[lcfs.ServerID]*server{},
		comparing: make(chan struct{}, comparisons), findings: portFindings{clock: c.Term.RunningClock},
		changed: make(chan struct{}, 1), followers: map[*follower]struct{}{},
		peers: client.NewData(client.Config{CID: c.Term.CID, Log: c.Term.Log, Network: c.Network})}
	now := c.Term.RunningClock()
	c.Term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			if s.Role == lcfs.RoleChunkserver {
				all.byID[s.ID] = &server{heard: now}
			}
		}
	})
	all.rebuildListIfChanged()
	return all
}

// Start watches the chunkservers and updates the followers until the term ends. Call it before
// Serve.
func (all *Servers) Start(r Repair) {
	all.repair = r
	all.followAsServer(all.term.ID, &wire.KnownServers{}, all.peers.SetServers)
	all.term.Go(all.watchLiveness)
	all.term.Go(all.runFollowerUpdates)
	if !all.cfg.Private {
		all.term.Go(all.watchPorts)
	}
}

// Close closes the data connections to the chunkservers. Call it after the term has ended.
func (all *Servers) Close() { all.peers.Close() }

// Streams returns the streams of the servers that can take orders now.
func (all *Servers) Streams() map[lcfs.ServerID]*Stream {
	all.mu.Lock()
	defer all.mu.Unlock()
	out := make(map[lcfs.ServerID]*Stream, len(all.byID))
	for id, s := range all.byID {
		if s.stream != nil && s.stream.compared {
			out[id] = s.stream
		}
	}
	return out
}

// ListServers returns the Info of every chunkserver.
func (all *Servers) ListServers() map[lcfs.ServerID]Info {
	all.mu.Lock()
	defer all.mu.Unlock()
	out := make(map[lcfs.ServerID]Info, len(all.byID))
	for id, s := range all.byID {
		s.Here, s.Duplicate, s.Refusal = s.stream != nil, all.refusedDuplicate(s), all.findRefusal(s)
		out[id] = s.Info
	}
	return out
}
