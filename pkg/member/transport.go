package member

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// A TCP connection of the gossip carries one request, and memberlist checks the key only when it
// has read the whole request. So every peer counts as a stranger.
const (
	strangerPlaces = 250
	strangerLife   = 10 * time.Second
	strangerBytes  = 32 << 10 // that each connection may send
	// The largest request lists all members. In a large cluster it takes more than strangerBytes;
	// all connections together may send this much more.
	sharedBytes = 4 << 20

	portTries = 10 // to find a port that is free for both TCP and UDP
)

// transport is memberlist's transport with limits on the connections that it accepts.
type transport struct {
	*memberlist.NetTransport
	strangers *pki.Strangers
	borrowed  atomic.Int64 // of sharedBytes
	admitted  chan net.Conn
	closing   chan struct{} // closed when Shutdown begins
	closed    chan struct{} // closed when the listeners are
	once      sync.Once
	running   sync.WaitGroup
}

// openTransport opens the ports of ml, and makes the result its transport.
func openTransport(ml *memberlist.Config) error {
	c := &memberlist.NetTransportConfig{BindAddrs: []string{ml.BindAddr}, BindPort: ml.BindPort, Logger: ml.Logger}
	inner, err := memberlist.NewNetTransport(c)
	for try := 1; err != nil && ml.BindPort == 0 && try < portTries; try++ {
		inner, err = memberlist.NewNetTransport(c)
	}
	if err != nil {
		return err
	}
	ml.BindPort = inner.GetAutoBindPort()
	if ml.AdvertisePort == 0 {
		ml.AdvertisePort = ml.BindPort
	}
	t := &transport{NetTransport: inner, strangers: pki.NewStrangers(strangerPlaces, strangerLife),
		admitted: make(chan net.Conn), closing: make(chan struct{}), closed: make(chan struct{})}
	t.running.Go(t.admitConns)
	ml.Transport = t
	return nil
}

// admitConns passes connections on as they get a place. Meanwhile further ones wait in the kernel.
func (t *transport) admitConns() {
	for {
		select {
		case conn := <-t.NetTransport.StreamCh():
			t.deliverConn(conn)
		case <-t.closed:
			return
		}
	}
}

func (t *transport) deliverConn(conn net.Conn) {
	conn = &request{Conn: t.strangers.Admit(conn), of: t}
	select {
	case t.admitted <- conn:
	case <-t.closing:
		conn.Close()
	}
}

func (t *transport) StreamCh() <-chan net.Conn { return t.admitted }

// Shutdown closes the ports. It may be called again.
func (t *transport) Shutdown() (err error) {
	t.once.Do(func() {
		close(t.closing)
		err = t.NetTransport.Shutdown() // waits until admitConns has taken the last connection
		close(t.closed)
		t.running.Wait()
	})
	return err
}

// request is an accepted connection. One goroutine reads and closes it.
type request struct {
	net.Conn
	of       *transport
	read     int64
	borrowed int64
}

func (r *request) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	r.read += int64(n)
	if more := r.read - strangerBytes - r.borrowed; more > 0 {
		r.borrowed += more
		if r.of.borrowed.Add(more) > sharedBytes {
			return 0, lcfs.Errorf("receive gossip", lcfs.Limit, "no room for more than %d bytes of a request", r.read)
		}
	}
	return n, err
}

func (r *request) Close() error {
	r.of.borrowed.Add(-r.borrowed)
	r.read, r.borrowed = 0, 0
	return r.Conn.Close()
}
