package holder

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// protocol is raised with each new request.
	protocol = 1
	// maxPacket bounds an encoded message, and maxData the bytes in it. Both are for ever.
	maxPacket = 128 << 10
	maxData   = 64 << 10

	noFile = -1 // in place of a descriptor
)

// The kinds of messages; see the package comment.
const (
	kindHello   = "hello"
	kindDone    = "done"
	kindKeep    = "keep"
	kindDrop    = "drop"
	kindNotify  = "notify"
	kindStatus  = "status"
	kindServing = "serving"
	kindStop    = "stop"
	kindReplace = "replace"
	kindFailed  = "failed"
	kindEnd     = "end"
)

// message is one packet.
type message struct {
	Kind     string    `json:"kind"`
	ID       uint64    `json:"id,omitempty"` // of a request, and of its answer
	Mount    int       `json:"mount,omitempty"`
	Name     string    `json:"name,omitempty"`
	Data     []byte    `json:"data,omitempty"`
	Missing  int       `json:"missing,omitempty"` // see handover.Holder.Notify
	Error    string    `json:"error,omitempty"`
	Greeting *Greeting `json:"greeting,omitempty"`
}

// Greeting is what the holder tells a new worker.
type Greeting struct {
	Protocol   int  `json:"protocol"`
	PID        int  `json:"pid"`
	Background bool `json:"background,omitempty"` // the worker outlives its holder
	Service    bool `json:"service,omitempty"`    // a service manager listens
	Stop       bool `json:"stop,omitempty"`       // the worker must flush, unmount and end
	// Takeover is nil for the first worker.
	Takeover *Takeover `json:"takeover,omitempty"`
}

// Takeover says what has happened since a worker last served.
type Takeover struct {
	At time.Time `json:"at"` // when that worker ended
	// Death says how that worker died, such as "killed by SIGKILL". It is "" after Link.Replace.
	Death string `json:"death,omitempty"`
	// Fault says that the last process to die failed by itself, as with a panic.
	Fault bool `json:"fault,omitempty"`
	// Request is the note given to Link.Replace. Rejection says why that binary did not come to
	// serve; it is "" for that binary itself.
	Request   []byte `json:"request,omitempty"`
	Rejection string `json:"rejection,omitempty"`
	// FailedStarts counts the workers that did not come to serve.
	FailedStarts int `json:"failed_starts,omitempty"`
}

// socket is one end of the connection. Any goroutine may send, and one may receive.
type socket struct {
	*net.UnixConn
	packet, control []byte
}

// socketPair returns the two ends of a new connection.
func socketPair() (ours *socket, theirs *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	if ours, err = openSocket(pair[0]); err != nil {
		unix.Close(pair[1])
		return nil, nil, err
	}
	return ours, os.NewFile(uintptr(pair[1]), "socket"), nil
}

// openSocket takes over a descriptor. Child processes do not inherit the socket.
func openSocket(fd int) (*socket, error) {
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	conn, ok := c.(*net.UnixConn)
	if !ok {
		c.Close()
		return nil, unix.EPROTOTYPE
	}
	return &socket{conn, make([]byte, maxPacket), make([]byte, unix.CmsgSpace(4))}, nil
}

func (s *socket) send(m message, fd int) error {
	packet, err := json.Marshal(m)
	if err != nil {
		return err
	}
	var control []byte
	if fd != noFile {
		control = unix.UnixRights(fd)
	}
	_, _, err = s.WriteMsgUnix(packet, control, nil)
	return err
}

// receive returns the next message and its descriptor, which the caller must close. If the message
// has arrived in part, its Error says so. An error means that no more messages will come.
func (s *socket) receive() (m message, fd int, err error) {
	n, controlLen, flags, _, err := s.ReadMsgUnix(s.packet, s.control)
	if errors.Is(err, unix.ECONNRESET) { // the peer has left an answer unread; its last messages follow
		return s.receive()
	}
	if err == nil && n == 0 {
		err = io.EOF
	}
	if err != nil {
		return m, noFile, err
	}
	fd = noFile
	if controls, _ := unix.ParseSocketControlMessage(s.control[:controlLen]); len(controls) > 0 {
		if fds, _ := unix.ParseUnixRights(&controls[0]); len(fds) > 0 {
			fd = fds[0]
		}
	}
	if err := json.Unmarshal(s.packet[:n], &m); err != nil {
		m.Error = err.Error()
	} else if flags&unix.MSG_CTRUNC != 0 {
		m.Error = unix.EMFILE.Error()
	}
	return m, fd, nil
}

// isClosed reports whether send has failed because the connection has ended.
func isClosed(err error) bool {
	return errors.Is(err, unix.EPIPE) || errors.Is(err, unix.ECONNRESET) || errors.Is(err, net.ErrClosed)
}
