package replicas

import (
	"cmp"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/erasure"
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
	// ParityRoots has a server verify its whole replica, and compute the parity roots.
	ParityRoots(c *state.Chunk, p state.Replica, code erasure.Code) (state.Code, error)
	// CheckDecoding decodes some leaves from the shards, and compares them with their hashes.
	CheckDecoding(c *state.Chunk, shards []state.Replica) error
}

// Mounts is the interface to the mounts, which have the keys that compaction needs.
type Mounts interface {
	// Compact asks mounts to move the live bytes out of chunks, or to join small extents. It
	// reports whether any mount can.
	Compact(*wire.Compact) bool
	// WithWriters returns the volumes that have a mount which can compact now.
	WithWriters() map[lcfs.VolumeNumber]bool
	// Merge is Compact with all windows for one mount; another turn chooses another mount.
	Merge(c *wire.Compact, turn int) bool
}

// Config holds the limits of erasure coding that tests change. A zero field means the default.
type Config struct {
	CodingLeast uint32        // length of the smallest chunk that becomes shards
	ShardDelay  time.Duration // see ShardDelay
}

// Manager places, repairs, moves and erases replicas, so that each chunk has the wanted margin.
type Manager struct {
	Refiller *Refiller

	cfg     Config
	term    *term.Term
	log     *slog.Logger
	servers Servers
	mounts  Mounts
	trims   trimQueue

	snapshots Snapshots

	damaged       atomic.Int64 // chunks without an intact replica, as far as repair has scanned
	pinned        atomic.Int64 // see Pinned; as of the compactor's last complete scan
	waiting       atomic.Int64 // see Waiting; as of the same scan
	recentGarbage atomic.Int64 // see RecentGarbage

	garbageOf   atomic.Pointer[map[lcfs.VolumeNumber]int64] // see Share.Garbage; as of the same scan
	unstored    atomic.Pointer[map[lcfs.VolumeNumber]int64] // see countUnstoredBytes
	shares      shareCache
	shareDemand spaceDemand // of the volumes beyond their shares

	stored     storedCache
	reclaiming atomic.Bool                   // Reclaim runs
	shortGrace atomic.Pointer[time.Duration] // not nil: somebody waits for erasures; see awaitErasures

	compactor  *compactor
	converter  *converter
	holds      *holdReleaser
	lostSearch *lostChunkSearch
	opened     openedChunks

	zoneCount  atomic.Pointer[zoneCount] // nil before the first count
	loneRepair atomic.Pointer[time.Time] // when a repair last left a chunk in one zone

	backlog  atomic.Pointer[Backlog]
	balanced atomic.Pointer[Balance]
	origins  sync.Map               // for each chunk that balance moves: the server that is to lose its replica
	surveyed atomic.Pointer[survey] // see recentSurvey
	rate     copyRate
	recovery recovery
	trimming sync.Map // the chunks that a trimmer works on
	proving  sync.Map // for each server: a channel with a token for each proof under way

	// Only Reconcile uses these.
	repair         *repairer
	idle           map[lcfs.ChunkID]idleness
	looked, erases time.Time // the last check for idle chunks; the next scan of the erase orders

	mu       sync.Mutex
	urgent   map[lcfs.ChunkID]struct{} // chunks that repair examines first
	draining lcfs.ServerID             // gets no new replicas, and its own do not count; "" if none
}

// New returns a Manager that is not started yet. copied is the counter of the bytes that
// chunkservers have copied.
func New(t *term.Term, servers Servers, copied *atomic.Uint64, cfg Config) *Manager {
	cfg.CodingLeast, cfg.ShardDelay = cmp.Or(cfg.CodingLeast, CodingLeast), cmp.Or(cfg.ShardDelay, ShardDelay)
	m := &Manager{cfg: cfg, term: t, log: t.Log, servers: servers, trims: make(trimQueue, maxTrims),
		rate: copyRate{copied: copied}, urgent: map[lcfs.ChunkID]struct{}{}}
	m.backlog.Store(newBacklog())
	m.recovery.lastStep = time.Now()
	m.balanced.Store(&Balance{Setting: clustersetting.Balance.DefaultValue()})
	m.repair, m.compactor, m.converter = newRepairer(m), newCompactor(m), newConverter(m)
	m.holds, m.lostSearch = newHoldReleaser(m), &lostChunkSearch{m: m, due: make(chan struct{}, 1)}
	m.Refiller = newRefiller(m)
	return m
}

// Start trims, compacts, rebalances, converts and ends holds until the term ends.
func (m *Manager) Start(mounts Mounts, snapshots Snapshots) {
	m.mounts, m.snapshots = mounts, snapshots
	m.startTrimmers()
	m.term.Go(m.compactor.run)
	m.term.Go(m.runBalancer)
	m.term.Go(m.runSpreader)
	m.term.Go(m.converter.runCensus)
	m.term.Go(m.converter.run)
	m.term.Go(m.holds.run)
	m.term.Go(m.lostSearch.run)
	m.term.Go(m.trackUnstoredBytes)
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
