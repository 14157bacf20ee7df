package pki

import (
	"net"
	"slices"
	"sync"
	"time"
)

// undisturbed is how long a stranger may keep the server waiting while other connections wait for a
// place.
const undisturbed = time.Second

// Strangers limits a server's unauthenticated connections: their number, and how long each may keep
// the server waiting. Strangers cannot block a server by taking all places: the connection that has
// kept the server waiting longest is evicted. Time in which the server itself works
// (Stranger.Works) does not count.
type Strangers struct {
	life   time.Duration
	places chan struct{}
	mu     sync.Mutex
	all    []*Stranger // guarded by mu
}

// NewStrangers allows places connections at once. Each may keep the server waiting for life.
func NewStrangers(places int, life time.Duration) *Strangers {
	return &Strangers{life: life, places: make(chan struct{}, places)}
}

// Stranger is an unauthenticated connection.
type Stranger struct {
	conn net.Conn
	of   *Strangers
	end  *time.Timer
	// waited is the server's earlier waiting time for this peer. since is the start of the present
	// wait, and zero while the server works. Both are guarded by of.mu.
	waited time.Duration
	since  time.Time
}

// Enter registers a new connection, and starts its clock. Enter waits for a free place, which takes
// at most a second if the other strangers are idle. The connection is closed when its time is up.
func (s *Strangers) Enter(conn net.Conn) *Stranger {
	for {
		select {
		case s.places <- struct{}{}:
			return s.add(conn)
		default:
		}
		select {
		case s.places <- struct{}{}:
			return s.add(conn)
		case <-time.After(s.evictSlowest()):
		}
	}
}

// Admit is Enter for a peer that never authenticates. Closing the result frees its place.
func (s *Strangers) Admit(conn net.Conn) net.Conn { return placedConn{conn, s.Enter(conn)} }

type placedConn struct {
	net.Conn
	place *Stranger
}

func (c placedConn) Close() error {
	c.place.Leave()
	return c.Conn.Close()
}

func (s *Strangers) add(conn net.Conn) *Stranger {
	g := &Stranger{conn: conn, of: s, since: time.Now()}
	s.mu.Lock()
	defer s.mu.Unlock()
	g.end = time.AfterFunc(s.life, func() { g.closeIfOverdue(s.life) })
	s.all = append(s.all, g)
	return g
}

// evictSlowest evicts the stranger that has kept the server waiting longest, if that exceeds
// undisturbed. It returns the time until the next check.
func (s *Strangers) evictSlowest() time.Duration {
	var slowest *Stranger
	var most time.Duration
	s.mu.Lock()
	for _, g := range s.all {
		if kept := g.timeWaited(); kept > most {
			slowest, most = g, kept
		}
	}
	s.mu.Unlock()
	if most < undisturbed { // the server may be working, so the time stays just below the limit
		return max(undisturbed-most, undisturbed/100)
	}
	slowest.closeIfOverdue(undisturbed)
	return 0
}

// timeWaited returns how long the server has waited for this peer. of.mu is held.
func (g *Stranger) timeWaited() time.Duration {
	if g.since.IsZero() {
		return g.waited
	}
	return g.waited + time.Since(g.since)
}

// closeIfOverdue closes the connection if the server has waited that long for it.
func (g *Stranger) closeIfOverdue(limit time.Duration) {
	g.of.mu.Lock()
	late := g.timeWaited() >= limit
	g.of.mu.Unlock()
	if late && g.Leave() {
		g.conn.Close()
	}
}

// Works stops the peer's clock: the server is working for it.
func (g *Stranger) Works() { g.setWaitingSince(time.Time{}) }

// Waits starts the peer's clock: the server can do no more until the peer sends.
func (g *Stranger) Waits() { g.setWaitingSince(time.Now()) }

func (g *Stranger) setWaitingSince(since time.Time) {
	g.of.mu.Lock()
	defer g.of.mu.Unlock()
	g.waited, g.since = g.timeWaited(), since
	if since.IsZero() {
		g.end.Stop()
	} else {
		g.end.Reset(g.of.life - g.waited)
	}
}

// Leave frees the place of a peer that is authenticated or gone. It may be called again. It returns
// false if the connection was evicted or timed out, or if the place is free already.
func (g *Stranger) Leave() bool {
	s := g.of
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.all, g)
	if i < 0 {
		return false
	}
	s.all = slices.Delete(s.all, i, i+1)
	g.end.Stop()
	<-s.places
	return true
}
