package pki

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	// A peer may keep the server waiting this long during the handshake. For a peer without a
	// certificate, the limit covers the whole connection. An enrolling machine waits as long for a
	// master.
	strangerLife   = 10 * time.Second
	strangerPlaces = 4096
	strangerBytes  = 32 << 10 // bytes that an unauthenticated peer may send
	// Handshakes that the server works on at once. After a leader change, thousands of peers
	// connect. The rest wait in order, so that started handshakes end soon and the process has time
	// for other work. Masters have their own queue, as no leader is elected without them.
	handshakes     = 128
	raftHandshakes = 16
	// a peer that is silent for this long gives up its turn until it sends again
	turnPause = 100 * time.Millisecond
	// after a temporary failure, such as too many open files
	acceptPause = 50 * time.Millisecond
)

// Split serves gRPC and raft on one TLS listener. It shakes hands with cfg, from ServerTLS or
// ServerTLSEnrol, and passes each connection, a *tls.Conn, to the listener of the protocol that the
// client asked for. A gRPC server needs wire.ServerCreds, which take over the finished handshake. A
// client without a certificate stays under the limits of Strangers, so its connection soon ends.
//
// Split owns l. Closing the last of the returned listeners closes l and waits for all goroutines.
// Until then, connections for a closed listener are refused.
func Split(l net.Listener, cfg *tls.Config) (grpc, raft net.Listener) {
	s := newSplitter(l, cfg)
	s.strange = s.grpc
	s.running.Go(s.accept)
	return s.grpc, s.raft
}

// SplitEnrol is Split with a listener of its own for gRPC with clients that have shown no
// certificate.
func SplitEnrol(l net.Listener, cfg *tls.Config) (grpc, raft, enrol net.Listener) {
	s := newSplitter(l, cfg)
	s.strange = s.newListener()
	s.running.Go(s.accept)
	return s.grpc, s.raft, s.strange
}

// SplitLane is SplitEnrol with a listener for ProtoLane, which takes only clients that have shown
// a certificate.
func SplitLane(l net.Listener, cfg *tls.Config) (grpc, raft, enrol, lane net.Listener) {
	s := newSplitter(l, cfg)
	s.strange, s.lane = s.newListener(), s.newListener()
	s.running.Go(s.accept)
	return s.grpc, s.raft, s.strange, s.lane
}

func newSplitter(l net.Listener, cfg *tls.Config) *splitter {
	s := &splitter{l: l, cfg: cfg.Clone(), strangers: NewStrangers(strangerPlaces, strangerLife),
		line:     handshakeQueue{make(chan struct{}, handshakes)},
		raftLine: handshakeQueue{make(chan struct{}, raftHandshakes)}}
	s.cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) { // runs before any cryptography
		v := h.Conn.(*visitor)
		v.line = &s.line
		if slices.Contains(h.SupportedProtos, ProtoRaft) {
			v.line = &s.raftLine
		}
		v.awaitHandshakeTurn()
		return nil, nil
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.grpc, s.raft = s.newListener(), s.newListener()
	return s
}

type splitter struct {
	l         net.Listener
	cfg       *tls.Config
	ctx       context.Context // ends when all parts are closed, or l fails
	cancel    context.CancelFunc
	strangers *Strangers
	line      handshakeQueue
	raftLine  handshakeQueue // of masters
	running   sync.WaitGroup
	grpc      *splitListener
	raft      *splitListener
	strange   *splitListener // for gRPC without a certificate
	lane      *splitListener // nil: such connections are closed
	mu        sync.Mutex
	open      int   // parts; guarded by mu
	failure   error // of l; guarded by mu
}

func (s *splitter) newListener() *splitListener {
	s.open++
	return &splitListener{s: s, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (s *splitter) accept() {
	for {
		conn, err := s.l.Accept()
		if err == nil {
			// meanwhile further ones wait in the kernel
			visitor := &visitor{Conn: conn, place: s.strangers.Enter(conn)}
			s.running.Go(func() { s.handshakeAndDeliver(visitor) })
			continue
		}
		var passing interface{ Temporary() bool }
		if !errors.As(err, &passing) || !passing.Temporary() {
			s.mu.Lock()
			s.failure = err
			s.mu.Unlock()
			s.cancel()
			return
		}
		_ = wait.Sleep(s.ctx, acceptPause)
	}
}

// handshakeAndDeliver shakes hands and delivers the connection, or closes it.
func (s *splitter) handshakeAndDeliver(raw *visitor) {
	conn := tls.Server(raw, s.cfg)
	err := conn.HandshakeContext(s.ctx)
	raw.line = nil
	raw.endHandshakeTurn()
	if err != nil {
		raw.Close()
		return
	}
	state := conn.ConnectionState()
	known := len(state.PeerCertificates) > 0
	if known && !raw.place.Leave() {
		return // the handshake took too long
	}
	raw.known.Store(known)
	if !known {
		raw.place.Waits() // the clock also runs while the peer is served
	}
	var to *splitListener
	switch {
	case state.NegotiatedProtocol == ProtoGRPC && known:
		to = s.grpc
	case state.NegotiatedProtocol == ProtoGRPC:
		to = s.strange
	case state.NegotiatedProtocol == ProtoRaft && known:
		to = s.raft
	case state.NegotiatedProtocol == ProtoLane && known && s.lane != nil:
		to = s.lane
	default: // no protocol, which the handshake allows, or raft or a lane without a certificate
		raw.Close()
		return
	}
	select {
	case to.conns <- conn:
		return
	case <-to.closed:
	case <-s.ctx.Done():
	case <-time.After(strangerLife): // no Accept, as while a large state loads; the client may be gone
	}
	raw.Close()
}

// visitor is a connection that may send only a little until its peer is known.
type visitor struct {
	net.Conn
	place *Stranger
	known atomic.Bool
	spent int64                          // bytes read; owned by the reading goroutine
	line  *handshakeQueue                // the queue for its turns; nil before the handshake and after it
	turn  atomic.Pointer[handshakeQueue] // the queue in which it has a turn now, or nil
}

// handshakeQueue has an item for each handshake in progress. Further handshakes wait in order.
type handshakeQueue struct{ turns chan struct{} }

// awaitHandshakeTurn waits for the visitor's turn, and stops its clock while the server works on
// the handshake. After the handshake there are no turns, and the clock always runs.
func (v *visitor) awaitHandshakeTurn() {
	if v.line == nil {
		return
	}
	v.place.Works()
	if v.turn.Load() == nil {
		v.line.turns <- struct{}{}
		v.turn.Store(v.line)
	}
}

func (v *visitor) endHandshakeTurn() {
	if l := v.turn.Swap(nil); l != nil {
		<-l.turns
	}
}

func (v *visitor) Read(b []byte) (int, error) {
	if v.known.Load() {
		return v.Conn.Read(b)
	}
	room := strangerBytes - v.spent
	if room <= 0 {
		return 0, lcfs.Errorf("receive", lcfs.Limit, "more than %d bytes from a stranger", strangerBytes)
	}
	v.place.Waits()
	pause := time.AfterFunc(turnPause, v.endHandshakeTurn)
	n, err := v.Conn.Read(b[:min(int64(len(b)), room)])
	pause.Stop()
	v.awaitHandshakeTurn()
	v.spent += int64(n)
	return n, err
}

// NetConn returns the connection that v wraps, as tls.Conn does.
func (v *visitor) NetConn() net.Conn { return v.Conn }

func (v *visitor) Close() error {
	v.place.Leave()
	return v.Conn.Close()
}

// splitListener is one of the listeners that Split returns.
type splitListener struct {
	s      *splitter
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *splitListener) Addr() net.Addr { return p.s.l.Addr() }

func (p *splitListener) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-p.s.ctx.Done():
	}
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	if p.s.failure != nil {
		return nil, p.s.failure
	}
	return nil, net.ErrClosed
}

// Close ends this part. Closing the last part also waits for the splitter's goroutines.
func (p *splitListener) Close() (err error) {
	p.once.Do(func() {
		close(p.closed)
		p.s.mu.Lock()
		p.s.open--
		last := p.s.open == 0
		p.s.mu.Unlock()
		if last {
			p.s.cancel()
			err = p.s.l.Close()
			p.s.running.Wait()
		}
	})
	return err
}
