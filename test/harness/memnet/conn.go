package memnet

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection.
type conn struct {
	host          *Host
	in, out       *pipe
	local, remote net.Addr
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
		return 0, &net.OpError{Op: "write", Net: "memnet", Err: syscall.EPIPE}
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

// pipe is one direction of a connection. It takes any number of bytes, because a waiting writer
// might hold a lock, and virtual time stands still while a goroutine waits for a lock.
type pipe struct {
	net      *Network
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

func newPipe(n *Network, from, to string) *pipe {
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
	latency := f.net.latency(f.from, f.to) + f.net.occupyUplink(f.from, len(p))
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
		return 0, 0, nil, &net.OpError{Op: "read", Net: "memnet", Err: f.err}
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
