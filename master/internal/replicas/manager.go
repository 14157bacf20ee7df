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

	backlog  atomic.Pointer[Backlog]
	balanced atomic.Pointer[Balance]
	origins  sync.Map // for each chunk that balance moves: the server that is to lose its replica
	rate     copyRate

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
	m := &Manager{term: t, log: t.Log, servers: servers, trims: make(trims, maxTrims),
		rate: copyRate{copied: copied}, urgent: map[lcfs.ChunkID]struct{}{}}
	m.backlog.Store(newBacklog())
	m.balanced.Store(&Balance{Setting: Paces[0]})
	m.repair, m.compactor = newRepair(m), newCompactor(m)
	return m
}

// Start trims, compacts and rebalances until the term ends.
func (m *Manager) Start(mounts Mounts, snapshots Snapshots) {
	m.mounts, m.snapshots = mounts, snapshots
	m.term.Go(m.trim)
	m.term.Go(m.compactor.run)
	m.term.Go(m.balance)
}

// Damaged returns the number of chunks without an intact replica, as far as repair has scanned.
func (m *Manager) Damaged() int64 { return m.damaged.Load() }

// Balance returns the progress of rebalancing.
func (m *Manager) Balance() *Balance { return m.balanced.Load() }

// Draining returns the server that is being drained, or "".
func (m *Manager) Draining() lcfs.ServerID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.draining
}
