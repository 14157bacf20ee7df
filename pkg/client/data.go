package client

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"lcfs/pkg/buf"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	silence     = 1750 * time.Millisecond // longest silence on an open chain; its server sends every 250 ms
	dialTimeout = 2 * time.Second
	newsTimeout = 2 * time.Second // the masters batch changes of the server list for a second
	maxIdle     = 32              // connections kept per server
	idleLife    = time.Minute
	suspectFor  = 5 * time.Second // after a server failed or lost a hedged read
	idleBuffers = 32 << 20        // bytes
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
}

// Data is the client of all chunkservers. Data is safe for concurrent use.
type Data struct {
	cfg       Config
	reporting chan struct{} // see reportBadReplica
	files     files
	buffers   *buf.Pool // for shards to decode from

	mu       sync.Mutex
	servers  map[lcfs.ServerID]*server // guarded by mu
	suspects []*server                 // servers that the leader suspects; guarded by mu
	ticket   pki.Common                // the common part of all tickets; guarded by mu
	closed   bool                      // guarded by mu
	changed  chan struct{}             // closed by the next SetServers; guarded by mu
}

// server is the client's state for one chunkserver. All fields are guarded by Data.mu.
type server struct {
	addr    string
	zone    string
	ticket  []byte
	secret  [32]byte
	suspect bool // listed in Data.suspects
	idle    []idleConn
	busy    int           // reads under way
	usual   time.Duration // moving average of a read's duration
	avoid   time.Time     // until then, reads prefer other servers
}

type idleConn struct {
	conn  *wire.DataConn
	since time.Time
}

// NewData returns a Data without servers. SetServers adds them.
func NewData(cfg Config) *Data {
	if cfg.Tree == 0 {
		cfg.Tree = merkle.BLAKE3
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Data{cfg: cfg, reporting: make(chan struct{}, maxReporting), servers: map[lcfs.ServerID]*server{},
		changed: make(chan struct{}), files: files{open: map[lcfs.ChunkID]*file{}}, buffers: buf.New(idleBuffers)}
}

// Close closes the idle connections. A connection in use is closed when its user releases it.
func (d *Data) Close() {
	d.files.close()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	for _, s := range d.servers {
		s.closeIdleConns()
	}
}

func (s *server) closeIdleConns() {
	for _, c := range s.idle {
		c.conn.Close()
	}
	s.idle = nil
}

// awaitAndLockServer returns a server with d.mu held, or nil with d.mu free. It waits a little for
// an unknown server: a chunk's row may name the server before the server list does.
func (d *Data) awaitAndLockServer(ctx context.Context, id lcfs.ServerID) *server {
	var late <-chan time.Time
	for {
		d.mu.Lock()
		if s := d.servers[id]; s != nil && !d.closed {
			return s
		}
		changed, closed := d.changed, d.closed
		d.mu.Unlock()
		if closed {
			return nil
		}
		if late == nil {
			late = time.After(newsTimeout)
		}
		select {
		case <-changed:
		case <-late:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// acquireConn returns a connection to a server for one user. It reuses an idle connection unless
// fresh is set. Errors name the server. Kind: Unavailable, or the kind of the server's refusal.
func (d *Data) acquireConn(ctx context.Context, id lcfs.ServerID, fresh bool) (c *wire.DataConn, reused bool,
	err error) {
	fail := func(kind lcfs.Kind, err error) (*wire.DataConn, bool, error) {
		return nil, false, &lcfs.Error{Op: "connect", Kind: kind, Server: id, Err: err}
	}
	s := d.awaitAndLockServer(ctx, id)
	if s == nil {
		return fail(lcfs.Unavailable, errUnknownServer)
	}
	for !fresh && len(s.idle) > 0 {
		last := s.idle[len(s.idle)-1]
		s.idle = s.idle[:len(s.idle)-1]
		if time.Since(last.since) < idleLife {
			d.mu.Unlock()
			return last.conn, true, nil
		}
		last.conn.Close()
	}
	addr, ticket, secret := s.addr, s.ticket, s.secret
	d.mu.Unlock()

	dial, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := d.cfg.Network.Dial(dial, addr)
	if err != nil {
		if d.cfg.DialFailed != nil {
			d.cfg.DialFailed(id)
		}
		return fail(lcfs.Unavailable, err)
	}
	defer context.AfterFunc(dial, func() { conn.Close() })()
	if c, err = wire.ConnectData(conn, d.cfg.CID, ticket, secret); err != nil {
		return fail(lcfs.KindOf(err), err)
	}
	return c, false, nil
}

// releaseConn returns a connection to the idle pool. No request may be under way on it.
func (d *Data) releaseConn(id lcfs.ServerID, c *wire.DataConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.servers[id]
	if s == nil || d.closed || len(s.idle) >= maxIdle {
		c.Close()
		return
	}
	if len(s.idle) > 0 && time.Since(s.idle[0].since) > idleLife {
		s.idle[0].conn.Close()
		s.idle = s.idle[1:]
	}
	s.idle = append(s.idle, idleConn{c, time.Now()})
}

// deprioritizeServer makes reads prefer other servers for a while.
func (d *Data) deprioritizeServer(id lcfs.ServerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.servers[id]; s != nil {
		s.avoid = time.Now().Add(suspectFor)
	}
}
