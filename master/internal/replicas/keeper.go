package replicas

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Servers is the leader's interface to the chunkservers.
type Servers interface {
	// Streams returns the streams of the servers that can take orders now.
	Streams() map[lcfs.ServerID]*chunkservers.Stream
	// ListServers returns the Info of every chunkserver.
	ListServers() map[lcfs.ServerID]chunkservers.Info
	// Suspect has servers probed that may be dead.
	Suspect(ids []string)
	// PingServer checks that a server answers on its data port.
	PingServer(id lcfs.ServerID) error
	// Prove has a server show that its disk holds a chunk as committed.
	Prove(c *state.Chunk, p state.Replica, which uint32) error
}

// Mounts is the interface to the mounts, which have the keys that compaction needs.
type Mounts interface {
	// Compact asks mounts to move the live bytes out of chunks, and reports whether any mount can.
	Compact(*wire.Compact) bool
}

// Manager places, repairs, moves and erases replicas, so that each chunk has the wanted number.
type Manager struct {
	term    *term.Term
	log     *slog.Logger
	servers Servers
	mounts  Mounts
	trims   trims

	snapshots Snapshots

	damaged atomic.Int64 // chunks without an intact replica, as far as repair has scanned
	pinned  atomic.Int64 // see Pinned; as of the compactor's last complete scan

	compactor *compactor
	opened    opened

	missing  atomic.Pointer[Backlog]
	balanced atomic.Pointer[Balance]
	origins  sync.Map // for each chunk that balance moves: the server that is to lose its replica
	pace     copyRate

	// Only Reconcile uses these.
	repair         *repair
	idle           map[lcfs.ChunkID]idleness
	looked, erases time.Time // the last check for idle chunks; the next scan of the erase orders

	mu       sync.Mutex
	urgent   map[lcfs.ChunkID]struct{} // chunks that repair examines first
	draining lcfs.ServerID             // gets no new replicas, and its own do not count; "" if none
}

// New returns a Manager that is not started yet. copied is the counter of the bytes that
// chunkservers have copied.
func New(t *term.Term, servers Servers, copied *atomic.Uint64) *Manager {
	k := &Manager{term: t, log: t.Log, servers: servers, trims: make(trims, maxTrims),
		pace: copyRate{copied: copied}, urgent: map[lcfs.ChunkID]struct{}{}}
	k.missing.Store(newMissing())
	k.balanced.Store(&Balance{Setting: Paces[0]})
	k.repair, k.compactor = newRepair(k), newCompactor(k)
	return k
}

// Start trims, compacts and rebalances until the term ends.
func (k *Manager) Start(mounts Mounts, snapshots Snapshots) {
	k.mounts, k.snapshots = mounts, snapshots
	k.term.Go(k.trim)
	k.term.Go(k.compactor.run)
	k.term.Go(k.balance)
}

// Damaged returns the number of chunks without an intact replica, as far as repair has scanned.
func (k *Manager) Damaged() int64 { return k.damaged.Load() }

// Balance returns the progress of rebalancing.
func (k *Manager) Balance() *Balance { return k.balanced.Load() }

// Draining returns the server that is being drained, or "".
func (k *Manager) Draining() lcfs.ServerID {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.draining
}
