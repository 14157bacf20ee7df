package consensus

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
)

// A connection begins with a greeting from the dialing master:
//
//	0  8  "lcfs-rft"
//	8  1  version, 1
//	9  1  wanted: 'r' raft's own protocol, 'i' how far the peer is, 'c' which masters it can
//	      connect to, 'p' progress
//	10 1  length of the name that follows: the intended peer, with its nonce
//
// The answer is 1 byte: 1 for yes, 0 if the name is not this master's. So a master whose directory
// was emptied is never taken for the voter that it was. For 'i', the indexes of the last entry and
// of the last applied entry follow, 8 bytes each, and the connection ends. For 'c' see reach.go,
// for 'p' progress.go.
const (
	greeting        = "lcfs-rft\x01"
	wantRaft        = 'r'
	wantIndex       = 'i'
	wantConnect     = 'c'
	wantProgress    = 'p'
	greetingTimeout = 10 * time.Second
	maxGreetings    = 64 // connections that have not greeted yet
)

// streamLayer implements raft.StreamLayer over a Stream. A peer's address is its name; the Stream
// knows its current network address.
type streamLayer struct {
	ctx            context.Context // for work done on behalf of peers
	to             Stream
	self           string
	ownIndexes     func() (last, applied uint64)
	answerProgress func(peer string, theirs progress) (progress, error)
	accepted       chan net.Conn
	greeting       chan struct{} // one token for each connection that is greeting
	done           chan struct{} // closed by Close
	ended          sync.WaitGroup

	mu    sync.Mutex
	conns map[*trackedConn]struct{} // open connections that came in; guarded by mu; nil when closed
}

// trackedConn is a connection that Close closes.
type trackedConn struct {
	net.Conn
	s *streamLayer
}

func (c *trackedConn) Close() error {
	c.s.mu.Lock()
	delete(c.s.conns, c)
	c.s.mu.Unlock()
	return c.Conn.Close()
}

func newStreamLayer(ctx context.Context, to Stream, self string, ownIndexes func() (last, applied uint64),
	answer func(string, progress) (progress, error)) *streamLayer {
	s := &streamLayer{ctx: ctx, to: to, self: self, ownIndexes: ownIndexes, answerProgress: answer,
		accepted: make(chan net.Conn), done: make(chan struct{}),
		greeting: make(chan struct{}, maxGreetings), conns: map[*trackedConn]struct{}{}}
	s.ended.Go(s.acceptConns)
	return s
}

func (s *streamLayer) acceptConns() {
	for {
		conn, err := s.to.Accept()
		if err != nil {
			select {
			case <-s.done:
				return
			case <-time.After(100 * time.Millisecond): // out of file descriptors, for instance
				continue
			}
		}
		c := s.trackConn(conn)
		if c == nil {
			return
		}
		select {
		case s.greeting <- struct{}{}:
			s.ended.Go(func() { s.serveConn(c) })
		default:
			c.Close()
		}
	}
}

// trackConn registers a connection for Close. If the layer is closed already, trackConn closes the
// connection and returns nil.
func (s *streamLayer) trackConn(conn net.Conn) *trackedConn {
	c := &trackedConn{conn, s}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == nil {
		conn.Close()
		return nil
	}
	s.conns[c] = struct{}{}
	return c
}

func (s *streamLayer) serveConn(c *trackedConn) {
	defer func() { <-s.greeting }()
	want, err := s.readGreeting(c)
	if err == nil && want == wantRaft {
		select {
		case s.accepted <- c:
			return
		case <-s.done:
		}
	}
	if err == nil { // on an error the peer sees that there is no answer
		switch want {
		case wantConnect:
			_ = s.serveReachablePeers(c)
		case wantProgress:
			_ = s.serveProgress(c)
		}
	}
	c.Close()
}

func (s *streamLayer) readGreeting(c net.Conn) (want byte, err error) {
	if err := c.SetDeadline(time.Now().Add(greetingTimeout)); err != nil {
		return 0, err
	}
	p := make([]byte, len(greeting)+2+255)
	if _, err := io.ReadFull(c, p[:len(greeting)+2]); err != nil {
		return 0, err
	}
	want = p[len(greeting)]
	name := p[len(greeting)+2:][:p[len(greeting)+1]]
	if _, err := io.ReadFull(c, name); err != nil {
		return 0, err
	}
	answer := []byte{1}
	switch {
	case string(p[:len(greeting)]) != greeting || string(name) != s.self:
		answer, want = []byte{0}, 0
	case want == wantIndex:
		last, applied := s.ownIndexes()
		answer = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(answer, last), applied)
	}
	if _, err := c.Write(answer); err != nil {
		return 0, err
	}
	return want, c.SetDeadline(time.Time{})
}

// dialAndGreet connects to a peer and says what the connection is for.
func (s *streamLayer) dialAndGreet(ctx context.Context, peer string, want byte) (net.Conn, error) {
	id, _, _ := strings.Cut(peer, ".")
	c, err := s.to.Dial(ctx, lcfs.ServerID(id))
	if err != nil {
		return nil, err
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(greetingTimeout)
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	answer := []byte{0}
	if err = c.SetDeadline(deadline); err == nil {
		_, err = c.Write(append([]byte(greeting), append([]byte{want, byte(len(peer))}, peer...)...))
	}
	if err == nil {
		_, err = io.ReadFull(c, answer)
	}
	if err == nil && answer[0] != 1 {
		err = lcfs.Errorf("connect", lcfs.Stale, "%s has a new log directory and has to join again", id)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// askIndexes returns how far a peer is: the indexes of its last entry and of its last applied
// entry.
func (s *streamLayer) askIndexes(ctx context.Context, peer string) (last, applied uint64, err error) {
	c, err := s.dialAndGreet(ctx, peer, wantIndex)
	if err != nil {
		return 0, 0, err
	}
	defer c.Close()
	var p [16]byte
	if _, err := io.ReadFull(c, p[:]); err != nil {
		return 0, 0, err
	}
	return binary.BigEndian.Uint64(p[:]), binary.BigEndian.Uint64(p[8:]), nil
}

// Dial implements raft.StreamLayer. To reach itself a node needs no network.
func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if string(address) == s.self {
		here, there := net.Pipe()
		c := s.trackConn(there)
		if c == nil {
			return nil, net.ErrClosed
		}
		select {
		case s.accepted <- c:
			return here, nil
		case <-s.done:
			return nil, net.ErrClosed
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout) // raft's shutdown waits for this call
	defer cancel()
	c, err := s.dialAndGreet(ctx, string(address), wantRaft)
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Time{})
}

// Accept returns the next connection for raft.
func (s *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close ends all connections that came in.
func (s *streamLayer) Close() error {
	s.mu.Lock()
	conns := s.conns
	s.conns = nil
	s.mu.Unlock()
	if conns == nil {
		return nil
	}
	close(s.done)
	err := s.to.Close()
	for c := range conns {
		c.Conn.Close()
	}
	s.ended.Wait()
	return err
}

// dialOnly is the raft.StreamLayer of a transport that accepts no connections.
type dialOnly struct{ *streamLayer }

func (d dialOnly) Accept() (net.Conn, error) {
	<-d.done
	return nil, net.ErrClosed
}

func (dialOnly) Close() error { return nil }

type peerAddress string

func (p peerAddress) Network() string { return "lcfs" }
func (p peerAddress) String() string  { return string(p) }

func (s *streamLayer) Addr() net.Addr { return peerAddress(s.self) }
