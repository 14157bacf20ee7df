package master

import (
	"net"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// slowListener delays each handshake for longer than a TCP connection may take.
type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &slowConn{Conn: conn}, err
}

type slowConn struct {
	net.Conn
	begun bool
}

func (c *slowConn) Read(p []byte) (int, error) {
	if !c.begun {
		c.begun = true
		time.Sleep(3200 * time.Millisecond)
	}
	return c.Conn.Read(p)
}

func TestSlowHandshake(t *testing.T) { inVirtualTime(t, testSlowHandshake) }

func testSlowHandshake(t *testing.T) {
	c := testConfig(t)
	c.Network.Listener = func(addr string) (net.Listener, error) {
		l, err := memnet.Of(t).Listen(addr)
		return slowListener{l}, err
	}
	m, _ := startNew(t, c)
	join(t, m, lcfs.RoleClient, "")
}
