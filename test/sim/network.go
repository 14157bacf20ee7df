package sim

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lcfs/pkg/client"
)

// network joins the machines of a simulation. Like TCP it loses nothing of a connection as long as
// both ends live: what does not get through comes later. network is safe for concurrent use.
type network struct {
	mu        sync.Mutex
	rnd       *rand.Rand               // guarded by mu
	listeners map[string]*listener     // by address; guarded by mu
	cut       map[[2]string]bool       // from and to a machine: nothing passes; guarded by mu
	slow      map[string]time.Duration // more latency to and from a machine; guarded by mu
	changed   chan struct{}            // closed when cut changes; guarded by mu
}

func newNetwork(seed uint64) *network {
	return &network{rnd: rand.New(rand.NewPCG(seed, 1)), listeners: map[string]*listener{}, cut: map[[2]string]bool{},
		slow: map[string]time.Duration{}, changed: make(chan struct{})}
}

// changeLinks changes what passes between machines.
func (n *network) changeLinks(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	close(n.changed)
	n.changed = make(chan struct{})
}

// canReach reports whether anything gets from one machine to another now, and if not, when to ask
// again.
func (n *network) canReach(from, to string) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.cut[[2]string{from, to}], n.changed
}

// latency of the next message. One in a thousand is lost, and sent again by TCP.
func (n *network) latency(from, to string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := 50*time.Microsecond + time.Duration(n.rnd.IntN(200))*time.Microsecond + n.slow[from] + n.slow[to]
	if n.rnd.IntN(1000) == 0 {
		d += 200 * time.Millisecond
	}
	return d
}

// host is one process's place in the network: what it can reach, and what ends when it dies.
type host struct {
	net  *network
	name string // of the machine, an IP address

	mu        sync.Mutex
	dead      bool
	conns     map[*conn]struct{}
	listeners []*listener

	refused atomic.Int64 // connections that it could not make, as nobody listened
}

func (n *network) newHost(name string) *host {
	return &host{net: n, name: name, conns: map[*conn]struct{}{}}
}

// clientNetwork is how the process sees it.
func (h *host) clientNetwork() client.Network {
	return client.Network{Listener: h.listen, Dialer: h.dial}
}

// kill takes the process off the network. Its kernel resets the connections. If it is silent, as
// without power, others hear nothing any more, and nobody answers when they connect.
func (h *host) kill(silent bool) {
	h.mu.Lock()
	h.dead = true
	conns, listeners := h.conns, h.listeners
	h.conns, h.listeners = nil, nil
	h.mu.Unlock()
	for _, l := range listeners {
		l.close(silent)
	}
	for c := range conns {
		c.in.closeWithError(syscall.ECONNRESET)
		if silent {
			c.out.dropAllPackets()
		} else {
			c.out.closeWithError(syscall.ECONNRESET)
		}
	}
}

// isKilled reports whether the process has been killed. It may not know it yet.
func (h *host) isKilled() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.dead
}

func (h *host) listen(addr string) (net.Listener, error) {
	l := &listener{host: h, addr: addr, waiting: make(chan *conn, 64), closed: make(chan struct{})}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if old := h.net.listeners[addr]; h.dead || old != nil && !old.mute {
		return nil, &net.OpError{Op: "listen", Net: "sim", Err: syscall.EADDRINUSE}
	}
	h.net.listeners[addr] = l
	h.listeners = append(h.listeners, l)
	return l, nil
}

func (h *host) dial(ctx context.Context, addr string) (net.Conn, error) {
	to, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	fail := func(err error) (net.Conn, error) { return nil, &net.OpError{Op: "dial", Net: "sim", Err: err} }
	for {
		there, changed := h.net.canReach(h.name, to)
		back, _ := h.net.canReach(to, h.name)
		h.net.mu.Lock()
		l := h.net.listeners[addr]
		mute := l != nil && l.mute
		h.net.mu.Unlock()
		if there && back && !mute {
			select {
			case <-time.After(2 * h.net.latency(h.name, to)):
			case <-ctx.Done():
				return fail(ctx.Err())
			}
			if l == nil {
				h.refused.Add(1)
				return fail(syscall.ECONNREFUSED)
			}
			return l.connect(h)
		}
		select {
		case <-changed:
		case <-time.After(time.Second): // TCP tries again
		case <-ctx.Done():
			return fail(ctx.Err())
		}
	}
}

// listener takes connections at an address.
type listener struct {
	host    *host
	addr    string
	waiting chan *conn
	closed  chan struct{}
	once    sync.Once
	mute    bool // the machine has no power: nobody answers; guarded by network.mu
}

func (l *listener) connect(from *host) (net.Conn, error) {
	there, back := newPipe(from.net, from.name, l.host.name), newPipe(from.net, l.host.name, from.name)
	near := &conn{host: from, in: back, out: there, local: address(from.name + ":1"), remote: address(l.addr)}
	far := &conn{host: l.host, in: there, out: back, local: address(l.addr), remote: address(from.name + ":1")}
	if !near.registerWithHost() {
		return nil, net.ErrClosed
	}
	if !far.registerWithHost() {
		near.Close()
		return nil, syscall.ECONNREFUSED
	}
	select {
	case l.waiting <- far:
		l.resetPending()
		return near, nil
	default:
		far.Close()
		near.Close()
		return nil, syscall.ECONNREFUSED
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.waiting:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.close(false)
	return nil
}

func (l *listener) close(mute bool) {
	l.host.net.mu.Lock()
	if l.host.net.listeners[l.addr] == l {
		if l.mute = mute; !mute {
			delete(l.host.net.listeners, l.addr)
		}
	}
	l.host.net.mu.Unlock()
	l.once.Do(func() { close(l.closed) })
	l.resetPending()
}

// resetPending ends the connections that nobody will take any more, if the listener is closed.
func (l *listener) resetPending() {
	for {
		select {
		case <-l.closed:
		default:
			return
		}
		select {
		case c := <-l.waiting:
			c.Close()
		default:
			return
		}
	}
}

func (l *listener) Addr() net.Addr { return address(l.addr) }

type address string

func (address) Network() string  { return "sim" }
func (a address) String() string { return string(a) }

// conn is one end of a connection.
type conn struct {
	host          *host
	in, out       *pipe
	local, remote address
}

func (c *conn) registerWithHost() bool {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	if c.host.dead {
		return false
	}
	c.host.conns[c] = struct{}{}
	return true
}

func (c *conn) Read(p []byte) (int, error) { return c.in.read(p) }

// Write fails only once a Read would report the end of the connection, because a writer has no
// earlier way to learn that the peer is gone.
func (c *conn) Write(p []byte) (int, error) {
	if c.in.hasEnded() {
		return 0, &net.OpError{Op: "write", Net: "sim", Err: syscall.EPIPE}
	}
	c.out.write(p)
	return len(p), nil
}

func (c *conn) Close() error {
	c.host.mu.Lock()
	delete(c.host.conns, c)
	c.host.mu.Unlock()
	c.in.closeWithError(net.ErrClosed)
	c.out.closeWithError(io.EOF)
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }
func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.in.deadline = t
	c.in.wakeReaders()
	return nil
}

// SetWriteDeadline has nothing to do: writes do not wait.
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// pipe is one direction of a connection. It takes any number of bytes: no writer waits, who might
// hold a lock that others want, and virtual time stands still as long as anybody waits for a lock.
type pipe struct {
	net      *network
	from, to string

	mu       sync.Mutex
	packets  []packet
	err      error // behind the packets; of ECONNRESET and net.ErrClosed at once
	silent   bool  // the writer has lost its power
	deadline time.Time
	changed  chan struct{}
}

type packet struct {
	at   time.Time // of its arrival
	data []byte
}

func newPipe(n *network, from, to string) *pipe {
	return &pipe{net: n, from: from, to: to, changed: make(chan struct{})}
}

// wakeReaders has readers look again. mu is held.
func (f *pipe) wakeReaders() {
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *pipe) closeWithError(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.silent && err != net.ErrClosed {
		return
	}
	if f.err == nil || f.err == io.EOF {
		f.err = err
	}
	f.wakeReaders()
}

// dropAllPackets drops what is on its way and all that would follow.
func (f *pipe) dropAllPackets() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.silent, f.packets = true, nil
}

// hasEnded reports whether a read would fail now.
func (f *pipe) hasEnded() bool {
	passes, _ := f.net.canReach(f.from, f.to)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isAborted() || f.err != nil && passes && len(f.packets) == 0
}

// isAborted reports whether the end has come before what is still on its way. mu is held.
func (f *pipe) isAborted() bool { return f.err == syscall.ECONNRESET || f.err == net.ErrClosed }

func (f *pipe) write(p []byte) {
	latency := f.net.latency(f.from, f.to)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil || f.silent || len(p) == 0 { // nobody reads it
		return
	}
	at := time.Now().Add(latency)
	if n := len(f.packets); n > 0 && f.packets[n-1].at.After(at) {
		at = f.packets[n-1].at
	}
	f.packets = append(f.packets, packet{at, append([]byte(nil), p...)})
	f.wakeReaders()
}

func (f *pipe) read(p []byte) (int, error) {
	for {
		passes, net := f.net.canReach(f.from, f.to)
		n, wait, changed, err := f.takeArrived(p, passes)
		if n > 0 || err != nil {
			return n, err
		}
		var timer *time.Timer
		var late <-chan time.Time
		if wait > 0 {
			timer = time.NewTimer(wait)
			late = timer.C
		}
		select {
		case <-changed:
		case <-net:
		case <-late:
		}
		if timer != nil {
			timer.Stop()
		}
	}
}

// takeArrived returns what has arrived, or says how long to wait (0: until something changes).
func (f *pipe) takeArrived(p []byte, passes bool) (n int, wait time.Duration, changed <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	switch {
	case f.isAborted():
		return 0, 0, nil, &net.OpError{Op: "read", Net: "sim", Err: f.err}
	case !f.deadline.IsZero() && !now.Before(f.deadline):
		return 0, 0, nil, os.ErrDeadlineExceeded
	case len(p) == 0:
		return 0, 0, nil, nil
	case passes && len(f.packets) > 0 && !f.packets[0].at.After(now):
		first := &f.packets[0]
		n = copy(p, first.data)
		if first.data = first.data[n:]; len(first.data) == 0 {
			f.packets = f.packets[1:]
		}
		return n, 0, nil, nil
	case passes && len(f.packets) > 0:
		wait = f.packets[0].at.Sub(now)
	case passes && f.err != nil:
		return 0, 0, nil, f.err
	}
	if left := f.deadline.Sub(now); !f.deadline.IsZero() && (wait == 0 || left < wait) {
		wait = left
	}
	return 0, wait, f.changed, nil
}
