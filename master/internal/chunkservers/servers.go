package chunkservers

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Config is what the chunkservers need of their master.
type Config struct {
	Term    *term.Term
	Network client.Network
	Gossip  func() string  // HOST:PORT of this master's gossip, "" if there is none
	Copied  *atomic.Uint64 // counts the bytes of replicas that were made anew and verified
}

// Repair is told to which chunks something has happened.
type Repair interface{ CheckSoon(lcfs.ChunkID) }

// Servers are the chunkservers of the cluster, as the leader knows them beside the state.
type Servers struct {
	cfg     Config
	term    *term.Term
	log     *slog.Logger
	peers   *client.Data // to read from them
	repair  Repair
	changed chan struct{} // followers may have to be told something

	comparing chan struct{} // has one for each inventory that is being compared

	mu        sync.Mutex
	found     time.Time // when one attached last for the first time in this term
	byID      map[lcfs.ServerID]*server
	lists     []*serverList // of this term, the present one last
	followers map[*follower]struct{}
}

// server is one of them. Guarded by the mu of all.
type server struct {
	stream  *Stream   // nil while it has none
	heard   time.Time // last message, or the beginning of the term
	hint    bool      // gossip or a mount says that it may be dead
	probing bool
	probed  time.Time // when that began last
	// the last probe found nobody; of account until it attaches
	unreachable bool
	Info
}

// Info is what others may know.
type Info struct {
	Here     bool   // it has a stream
	Attached bool   // in this term
	Suspect  bool   // mounts are told to avoid it
	Silent   string // what was found when it was last looked for
	Usage    *wire.Usage
	Written  int64  // state.View.Written when that came
	Trouble  string // what came with it as an error: disks that do not answer
}

// New returns those that the state knows, none of which has a stream yet.
func New(c Config) *Servers {
	all := &Servers{cfg: c, term: c.Term, log: c.Term.Log, byID: map[lcfs.ServerID]*server{},
		comparing: make(chan struct{}, comparisons),
		changed:   make(chan struct{}, 1), followers: map[*follower]struct{}{},
		peers: client.NewData(client.Config{CID: c.Term.CID, Log: c.Term.Log, Network: c.Network})}
	now := time.Now()
	c.Term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			if s.Role == lcfs.RoleChunkserver {
				all.byID[s.ID] = &server{heard: now}
			}
		}
	})
	all.renew()
	return all
}

// Start begins to watch the chunkservers, until the term ends. It comes before any of them.
func (all *Servers) Start(r Repair) {
	all.repair = r
	all.followAs(all.term.ID, &wire.KnownServers{}, all.peers.SetServers)
	all.term.Go(all.watch)
	all.term.Go(all.tellOn)
}

// Close ends connections to them, once the term is over.
func (all *Servers) Close() { all.peers.Close() }

// Streams returns those that can be given orders now.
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

// Look returns what is known of all.
func (all *Servers) ListServers() map[lcfs.ServerID]Info {
	all.mu.Lock()
	defer all.mu.Unlock()
	out := make(map[lcfs.ServerID]Info, len(all.byID))
	for id, s := range all.byID {
		s.Here = s.stream != nil
		out[id] = s.Info
	}
	return out
}
