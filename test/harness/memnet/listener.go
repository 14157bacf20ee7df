package memnet

import (
	"cmp"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// listener takes connections at an address.
type listener struct {
	host    *Host
	addr    string
	waiting chan *conn
	closed  chan struct{}
	once    sync.Once
	mute    bool // the machine has no power: nobody answers; guarded by Network.mu
}

// findSuccessor returns the listener that has taken l's address, or else l. A connection attempt
// that is under way reaches the process that has the address on its arrival.
func (l *listener) findSuccessor() *listener {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	return cmp.Or(l.host.net.listeners[l.addr], l)
}

func (l *listener) connect(from *Host) (net.Conn, error) {
	there, back := newPipe(from.net, from.name, l.host.name), newPipe(from.net, l.host.name, from.name)
	origin := address(from.name + ":" + from.net.newPort()) // client.Handoffs tells connections apart by their ends
	near := &conn{host: from, in: back, out: there, local: origin, remote: address(l.addr)}
	far := &conn{host: l.host, in: there, out: back, local: address(l.addr), remote: origin}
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

// address returns a TCP address if it can, because servers treat loopback specially.
func address(addr string) net.Addr {
	if at, err := netip.ParseAddrPort(addr); err == nil {
		return net.TCPAddrFromAddrPort(at)
	}
	return &net.UnixAddr{Net: "unix", Name: addr}
}
