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

// Servers are the chunkservers.
type Servers interface {
	// Streams returns those that can be given orders now.
	Streams() map[lcfs.ServerID]*chunkservers.Stream
	// Look returns what is known of all.
	ListServers() map[lcfs.ServerID]chunkservers.Info
	// Suspect has them looked at, as they may be dead.
	Suspect(ids []string)
	// Greet has one answer, if it works.
	PingServer(id lcfs.ServerID) error
	// Prove has one show that its disk has a chunk as it was committed.
	Prove(c *state.Chunk, p state.Replica, which uint32) error
}

// Mounts have the keys that it takes to empty chunks.
type Mounts interface {
	// Compact asks them to do that, and reports whether there is one that can.
	Compact(*wire.Compact) bool
}

// Keeper keeps as many replicas of each chunk as are wanted, and no others.
type Manager struct {
	term    *term.Term
	log     *slog.Logger
	servers Servers
	mounts  Mounts
	trims   trims

	snapshots Snapshots

	damaged atomic.Int64 // chunks without a replica that is whole, as far as repair has looked
	pinned  atomic.Int64 // bytes that nobody needs, but for snapshots, as far as compact has looked

	compactor *compactor
	opened    opened

	missing  atomic.Pointer[Backlog]
	balanced atomic.Pointer[Balance]
	origins  sync.Map // of chunks that balance moves: the server that is to lose its replica
	pace     copyRate

	// Of Round alone.
	repair         *repair
	idle           map[lcfs.ChunkID]idleness
	looked, erases time.Time // when chunks were looked at that are idle; when to look what is to be erased

	mu       sync.Mutex
	urgent   map[lcfs.ChunkID]struct{} // that repair looks at first
	draining lcfs.ServerID             // gets nothing, and its replicas do not count; "" = none
}

// New returns a keeper that has yet to be started.
// copied counts the bytes of replicas that were made anew.
func New(t *term.Term, servers Servers, copied *atomic.Uint64) *Manager {
	k := &Manager{term: t, log: t.Log, servers: servers, trims: make(trims, maxTrims),
		pace: copyRate{copied: copied}, urgent: map[lcfs.ChunkID]struct{}{}}
	k.missing.Store(newMissing())
	k.balanced.Store(&Balance{Setting: Paces[0]})
	k.repair, k.compactor = newRepair(k), newCompactor(k)
	return k
}

// Start begins to trim, compact and move chunks, until the term ends.
func (k *Manager) Start(mounts Mounts, snapshots Snapshots) {
	k.mounts, k.snapshots = mounts, snapshots
	k.term.Go(k.trim)
	k.term.Go(k.compactor.run)
	k.term.Go(k.balance)
}

// Damaged returns how many chunks have no replica that is whole, as far as repair has looked.
func (k *Manager) Damaged() int64 { return k.damaged.Load() }

// Balance returns how far chunkservers are from being equally full.
func (k *Manager) Balance() *Balance { return k.balanced.Load() }

// Draining returns the server that is being emptied, "" if there is none.
func (k *Manager) Draining() lcfs.ServerID {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.draining
}
