package client

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	dialTimeout = 2 * time.Second
	maxIdle     = 32 // connections kept per server
	idleLife    = time.Minute

	firstServers = 8 // servers that Config.ConnectEarly connects to
	firstConns   = 2 // connections to each: for small reads, and for large ones or a chain
	maxProbes    = firstServers * firstConns
)

// serverConn is a data connection to a chunkserver.
type serverConn struct {
	*wire.DataConn
	socket    net.Conn
	allowance time.Duration // see lossAllowance
	idleSince time.Time

	outOfOrder       uint32 // as a watch saw it last; guarded by Data.mu
	outOfOrderAtRead uint32 // after the last large read; guarded by Data.mu
}

// acquireConn returns a connection to a server for one user. It reuses an idle connection unless
// fresh is set. Errors name the server. Kind: Unavailable, or the kind of the server's refusal.
func (d *Data) acquireConn(ctx context.Context, id lcfs.ServerID, fresh bool) (c *serverConn, reused bool, err error) {
	s, err := d.awaitAndLockServer(ctx, id)
	if err != nil {
		return nil, false, err
	}
	if !fresh {
		c = s.takeIdleConn()
	}
	d.mu.Unlock()
	if c != nil {
		return c, true, nil
	}
	c, err = d.connect(ctx, s, nil)
	return c, false, err
}

// takeIdleConn returns the connection that was used last, or nil. Data.mu is held.
func (s *server) takeIdleConn() (c *serverConn) {
	if n := len(s.idle); n > 0 {
		c, s.idle = s.idle[n-1], s.idle[:n-1]
	}
	return c
}

// connect opens a connection and notes its round trip. If wanted is not nil and refuses that round
// trip, connect returns nil before the handshake. Errors: as for acquireConn.
func (d *Data) connect(ctx context.Context, s *server, wanted func(time.Duration) bool) (*serverConn, error) {
	d.mu.Lock()
	addr, ticket, secret, trip := s.addr, s.ticket, s.secret, d.expectedRoundTrip(s)
	d.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout+lossAllowance(trip))
	defer cancel()
	start := time.Now()
	socket, err := d.cfg.Network.Dial(ctx, addr)
	if err != nil {
		if d.cfg.DialFailed != nil && d.ctx.Err() == nil {
			d.cfg.DialFailed(s.id)
		}
		return nil, &lcfs.Error{Op: "connect", Kind: lcfs.Unavailable, Server: s.id, Err: err}
	}
	trip = cmp.Or(readTCPState(socket).leastTrip, time.Since(start))
	d.mu.Lock()
	d.noteRoundTrip(s, trip, time.Now())
	trip = s.roundTrip
	d.mu.Unlock()
	if wanted != nil && !wanted(trip) {
		socket.Close()
		return nil, nil
	}
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	c, err := wire.ConnectData(socket, d.cfg.CID, ticket, secret)
	if err != nil {
		return nil, &lcfs.Error{Op: "connect", Kind: lcfs.KindOf(err), Server: s.id, Err: err}
	}
	return &serverConn{DataConn: c, socket: socket, allowance: lossAllowance(trip)}, nil
}

// releaseConn returns a connection to the idle pool. No request may be under way on it.
func (d *Data) releaseConn(id lcfs.ServerID, c *serverConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keepIdleConn(d.servers[id], c, false)
}

// keepIdleConn is releaseConn with d.mu held. A spare connection is taken last, because TCP has not
// widened its window yet.
func (d *Data) keepIdleConn(s *server, c *serverConn, spare bool) {
	if s == nil || d.servers[s.id] != s || d.closed || len(s.idle) >= maxIdle {
		c.Close()
		return
	}
	c.idleSince, c.Progress = time.Now(), nil
	if spare {
		s.idle = slices.Insert(s.idle, 0, c)
	} else {
		s.idle = append(s.idle, c)
	}
	if d.sweep == nil {
		d.sweep = time.AfterFunc(idleLife, d.closeOldConns)
	}
}

// closeOldConns closes the connections that have been idle for idleLife: each takes a place at its
// server.
func (d *Data) closeOldConns() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sweep = nil
	for _, s := range d.servers {
		s.idle = slices.DeleteFunc(s.idle, func(c *serverConn) bool {
			old := time.Since(c.idleSince) >= idleLife
			if old {
				c.Close()
			}
			return old
		})
		if len(s.idle) > 0 && d.sweep == nil {
			d.sweep = time.AfterFunc(idleLife/8, d.closeOldConns)
		}
	}
}

// dropConns closes the idle connections, and lets no read join the others. Data.mu is held.
func (s *server) dropConns() {
	for _, c := range s.idle {
		c.Close()
	}
	s.idle, s.shared = nil, nil
}

// connectEarly probes a few servers, those of this zone first. d.mu is held.
func (d *Data) connectEarly() {
	all := slices.Collect(maps.Values(d.servers))
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(a, b *server) int { return d.zoneCost(a) - d.zoneCost(b) })
	for _, s := range all[:min(len(all), firstServers)] {
		for range firstConns {
			d.startProbe(s, true)
		}
	}
}

// mayProbe reports whether no probe of the server is under way or has just failed.
func (s *server) mayProbe(now time.Time) bool {
	return s.probes == 0 && !s.suspect && now.Sub(s.probeFailed) >= roundTripLife
}

// startProbe measures a server's round trip in the background. With keep, the connection to a far
// server stays as a spare. d.mu is held.
func (d *Data) startProbe(s *server, keep bool) {
	if d.closed || d.probes >= maxProbes {
		return
	}
	d.probes++
	s.probes++
	d.probing.Go(func() {
		c, err := d.connect(d.ctx, s, func(trip time.Duration) bool { return keep && trip >= farFrom })
		if c != nil {
			err = c.authenticate(d.ctx)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.probes--
		s.probes--
		if err != nil {
			s.probeFailed = time.Now()
		} else if c != nil {
			d.keepIdleConn(s, c, true)
		}
	})
}

// authenticate sends a first frame, without which the server would soon close the connection. Every
// version of the server answers a read without a capability with a refusal, and touches no disk.
// After an error, the connection is closed.
func (c *serverConn) authenticate(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	err := exchangeFrames(c.DataConn, wire.Frame{Op: wire.OpRead}, nil, wire.HelloTimeout)
	if err != nil {
		c.Close()
	}
	return err
}
