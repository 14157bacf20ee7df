package client

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/buf"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/pki"
)

const (
	silence     = 1750 * time.Millisecond // longest silence on an open chain; its server sends every 250 ms
	newsTimeout = 2 * time.Second         // the masters batch changes of the server list for a second
	suspectFor  = 5 * time.Second         // after a server failed or lost a hedged read
	idleBuffers = 32 << 20                // bytes
)

// Config configures a Data.
type Config struct {
	CID     lcfs.ClusterID
	Zone    string      // of this machine: replicas in it are read first; "" = no preference
	Tree    merkle.Algo // of chunks that are opened; 0 = BLAKE3
	Log     *slog.Logger
	Network Network
	// DialFailed, if not nil, is called when a server accepts no connection. It must not block.
	DialFailed func(lcfs.ServerID)
	// Refused, if not nil, is called when a server lacks a shard that a chunk's row names. The read
	// may still succeed, but a newer row saves the detour. Refused must not block.
	Refused func(lcfs.ChunkID)
	// ConnectEarly makes Data measure a few servers of its first list in the background, and keep
	// connections to the far ones ready.
	ConnectEarly bool
}

// Data is the client of all chunkservers. Data is safe for concurrent use.
type Data struct {
	cfg       Config
	reporting chan struct{} // see reportBadReplica
	files     files
	buffers   *buf.Pool // for Stream, and for shards to decode from

	ctx     context.Context // of the probes; ends with Close
	cancel  context.CancelFunc
	probing sync.WaitGroup

	near, far meter
	roundTrip atomic.Int64 // of Line; changes under mu
	lossy     atomic.Int64 // Line.MoreReads; changes under mu

	mu       sync.Mutex
	servers  map[lcfs.ServerID]*server // guarded by mu
	suspects []*server                 // servers that the leader suspects; guarded by mu
	ticket   pki.Common                // the common part of all tickets; guarded by mu
	closed   bool                      // guarded by mu
	changed  chan struct{}             // closed by the next SetServers; guarded by mu

	sweep        *time.Timer // runs closeOldConns; nil without idle connections; guarded by mu
	probes       int         // under way; guarded by mu
	anyFar       bool        // a server has been far; guarded by mu
	farthestRead time.Time   // when a read last set roundTrip; guarded by mu
}

// server is the client's state for one chunkserver. Data.mu guards all fields but id.
type server struct {
	id      lcfs.ServerID
	addr    string
	zone    string
	ticket  []byte
	secret  [32]byte
	suspect bool // listed in Data.suspects

	idle        []*serverConn // the next to use is last
	shared      []*pipeline   // that reads may join
	probes      int           // under way
	probeFailed time.Time

	roundTrip time.Duration // 0 = unknown
	measured  time.Time     // when roundTrip was
	busy      int           // reads under way
	usualWait time.Duration // moving average of the wait for a first byte, beyond the round trip
	usualRead time.Duration // moving average of a read's duration
	avoid     time.Time     // until then, reads prefer other servers
}

// NewData returns a Data without servers. SetServers adds them.
func NewData(cfg Config) *Data {
	if cfg.Tree == 0 {
		cfg.Tree = merkle.BLAKE3
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Data{cfg: cfg, reporting: make(chan struct{}, maxReporting), servers: map[lcfs.ServerID]*server{},
		changed: make(chan struct{}), files: files{open: map[lcfs.ChunkID]*fileRequest{}},
		buffers: buf.New(idleBuffers), ctx: ctx, cancel: cancel}
}

// Close closes the idle connections. A connection in use is closed when its user releases it.
func (d *Data) Close() {
	d.files.close()
	d.mu.Lock()
	d.closed = true
	for _, s := range d.servers {
		s.dropConns()
	}
	if d.sweep != nil {
		d.sweep.Stop()
	}
	d.mu.Unlock()
	d.cancel()
	d.probing.Wait()
}

// awaitAndLockServer returns a server with d.mu held, or an error with d.mu free. It waits a little
// for an unknown server: a chunk's row may name the server before the server list does.
func (d *Data) awaitAndLockServer(ctx context.Context, id lcfs.ServerID) (*server, error) {
	var late <-chan time.Time
	for {
		d.mu.Lock()
		if s := d.servers[id]; s != nil && !d.closed {
			return s, nil
		}
		changed := d.changed
		d.mu.Unlock()
		if late == nil {
			late = time.After(newsTimeout)
		}
		select {
		case <-changed:
			continue
		case <-late:
		case <-ctx.Done():
		case <-d.ctx.Done():
		}
		return nil, &lcfs.Error{Op: "connect", Kind: lcfs.Unavailable, Server: id, Err: errUnknownServer}
	}
}

// deprioritizeServer makes reads prefer other servers for a while.
func (d *Data) deprioritizeServer(id lcfs.ServerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.servers[id]; s != nil {
		s.avoid = time.Now().Add(suspectFor)
	}
}
