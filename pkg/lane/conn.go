package lane

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
)

const (
	maxMessage = 16 << 20  // bytes, as on the stream
	keptBuffer = 128 << 10 // bytes; a larger buffer is dropped after its message
	// A larger message begins with this buffer, and ends the lane if it stalls that long.
	firstBuffer = 1 << 20
	maxStall    = 15 * time.Second
	// for the handshake and the greeting
	openWithin = 5 * time.Second
	// a goroutine waits this long for the next message in a system call; see conn.pollReadable
	soon = 2 * time.Millisecond
)

// conn carries the messages of a lane. One goroutine may read while another one writes.
type conn struct {
	net.Conn
	socket  syscall.RawConn // nil if the network is not the kernel's
	in, out []byte
}

func newConn(c net.Conn) *conn {
	return &conn{Conn: c, socket: socketOf(c)}
}

// socketOf returns the socket below TLS and any other wrappers, or nil.
func socketOf(c net.Conn) syscall.RawConn {
	for {
		switch outer := c.(type) {
		case syscall.Conn:
			socket, _ := outer.SyscallConn() // nil after an error
			return socket
		case interface{ NetConn() net.Conn }:
			c = outer.NetConn()
		default:
			return nil
		}
	}
}

// abortConn closes the connection without a TLS close alert, which may block on the peer.
func abortConn(c net.Conn) {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	c.Close()
}

func (c *conn) write(m proto.Message) error {
	b, err := proto.MarshalOptions{}.MarshalAppend(append(c.out[:0], 0, 0, 0, 0), m)
	if err == nil {
		binary.BigEndian.PutUint32(b, uint32(len(b)-4))
		_, err = c.Write(b)
	}
	if cap(b) <= keptBuffer {
		c.out = b
	}
	if err != nil {
		return lcfs.E("send on lane", lcfs.Unavailable, err)
	}
	return nil
}

// pollReadable waits a moment for a message, and reports whether one has begun to arrive. It waits
// in a system call, so the kernel wakes this thread directly. Go's network poller would wake the
// goroutine through other threads, and an idle runtime would restart its monitor each time.
func (c *conn) pollReadable() (ready bool) {
	if c.socket == nil {
		return false
	}
	_ = c.socket.Control(func(fd uintptr) { // the read reports any error
		ready = platform.PollReadable(fd, soon)
	})
	return ready
}

func (c *conn) read(m proto.Message) error {
	const op = "read from lane"
	var head [4]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return lcfs.E(op, lcfs.Unavailable, err)
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > maxMessage {
		return lcfs.Errorf(op, lcfs.Limit, "a message of %d bytes, of at most %d", n, maxMessage)
	}
	var b []byte
	var err error
	if n <= keptBuffer {
		c.in = slices.Grow(c.in[:0], int(n))[:n]
		b = c.in
		_, err = io.ReadFull(c, b)
	} else {
		b, err = c.readLarge(int(n))
	}
	if err != nil {
		return lcfs.E(op, lcfs.Unavailable, err)
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return lcfs.E(op, lcfs.Corrupt, err)
	}
	return nil
}

// readLarge reads a message as it arrives. So a peer that only announces one gets little memory,
// and a peer that stops in the middle gets it for a short time. A slow line may take any time.
func (c *conn) readLarge(n int) (b []byte, err error) {
	for len(b) < n {
		have, got := len(b), 0
		if have == cap(b) {
			b = slices.Grow(b, min(n, max(4*have, firstBuffer))-have)
		}
		if err = c.SetReadDeadline(time.Now().Add(maxStall)); err == nil {
			got, err = c.Read(b[have:min(n, cap(b))])
		}
		if b = b[:have+got]; err != nil && len(b) < n {
			return nil, err
		}
	}
	return b, c.SetReadDeadline(time.Time{})
}
