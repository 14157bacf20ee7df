package master

import (
	"net"
	"sync"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// slowListener delays each handshake for longer than a TCP connection may take.
type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return slowConn{conn, sync.OnceFunc(func() { time.Sleep(3200 * time.Millisecond) })}, err
}

type slowConn struct {
	net.Conn
	delay func()
}

func (c slowConn) Read(p []byte) (int, error) {
	c.delay()
	return c.Conn.Read(p)
}

func TestSlowHandshake(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	c.Network.Listener = func(addr string) (net.Listener, error) {
		l, err := net.Listen("tcp", addr)
		return slowListener{l}, err
	}
	m, _ := startNew(t, c)
	join(t, m, lcfs.RoleClient, "")
}
