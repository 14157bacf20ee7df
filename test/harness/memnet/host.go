package memnet

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lcfs/pkg/client"
)

const backlog = 1024 // connections that wait for Accept

// Host is one process's place in the network: what it can reach, and what ends when it dies.
type Host struct {
	net  *Network
	name string // of the machine, an IP address

	mu        sync.Mutex
	dead      bool
	conns     map[*conn]struct{}
	listeners []*listener

	refused atomic.Int64
}

// NewHost returns a new process on the machine with this IP address.
func (n *Network) NewHost(name string) *Host {
	return &Host{net: n, name: name, conns: map[*conn]struct{}{}}
}

// Name returns the IP address of the host's machine.
func (h *Host) Name() string { return h.name }

// Network returns the network as the process sees it.
func (h *Host) Network() client.Network {
	return client.Network{Listener: h.listen, Dialer: h.dial,
		ServiceListener: func(_, addr string) (net.Listener, error) { return h.listen(addr) },
		ServiceDialer:   func(ctx context.Context, _, addr string) (net.Conn, error) { return h.dial(ctx, addr) }}
}

// CountRefused returns how many connections of the process have found no listener.
func (h *Host) CountRefused() int64 { return h.refused.Load() }

// ResetConnections breaks all connections of the process.
func (h *Host) ResetConnections() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.conns {
		c.in.closeWithError(syscall.ECONNRESET)
		c.out.closeWithError(syscall.ECONNRESET)
	}
}

// Kill takes the process off the network. Its kernel resets the connections. If it is silent, as
// without power, others hear nothing any more, and nobody answers when they connect.
func (h *Host) Kill(silent bool) {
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

// IsKilled reports whether the process has been killed. It may not know it yet.
func (h *Host) IsKilled() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.dead
}

func (h *Host) listen(addr string) (net.Listener, error) {
	if ip, ok := strings.CutSuffix(addr, ":0"); ok {
		addr = ip + ":" + h.net.newPort()
	}
	l := &listener{host: h, addr: addr, waiting: make(chan *conn, backlog), closed: make(chan struct{})}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if old := h.net.listeners[addr]; h.dead || old != nil && !old.mute {
		return nil, &net.OpError{Op: "listen", Net: "memnet", Err: syscall.EADDRINUSE}
	}
	h.net.listeners[addr] = l
	h.listeners = append(h.listeners, l)
	return l, nil
}

func (h *Host) dial(ctx context.Context, addr string) (net.Conn, error) {
	to := h.name // of a socket's path
	if !filepath.IsAbs(addr) {
		var err error
		if to, _, err = net.SplitHostPort(addr); err != nil {
			return nil, err
		}
	}
	fail := func(err error) (net.Conn, error) { return nil, &net.OpError{Op: "dial", Net: "memnet", Err: err} }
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
			return l.findSuccessor().connect(h)
		}
		select {
		case <-changed:
		case <-time.After(time.Second): // TCP tries again
		case <-ctx.Done():
			return fail(ctx.Err())
		}
	}
}
