package lane

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"lcfs/pkg/inside"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// A mount opens a lane at the openAt-th command that it waits for. If that fails, it tries again
// after each openEvery commands.
const (
	openAt    = 8
	openEvery = 1024
)

// MountConfig describes a mount's stream after the welcome.
type MountConfig struct {
	Stream  inside.Stream
	Cancel  func() // ends the stream
	Session lcfs.SessionID
	Token   []byte // of the welcome; empty: the master has no lanes
	// Dial connects to the stream's master, and shakes hands for pki.ProtoLane. nil: no lane.
	Dial func(context.Context) (net.Conn, error)
	// Take gets each message of the master, one at a time. An error ends the stream.
	Take func(*wire.Down) error
}

// MountEnd is a mount's end of a stream and its lane.
type MountEnd struct {
	cfg   MountConfig
	order order[wire.Down]
	free  atomic.Pointer[conn] // the lane, while no command is under way on it
	tried atomic.Bool          // a lane is open, or is being opened

	sent   counts // owned by the sending goroutine
	waited int    // likewise: commands that were given to Hand

	opening sync.WaitGroup
}

// NewMountEnd returns the end of a stream on which nothing has followed the welcome.
func NewMountEnd(cfg MountConfig) *MountEnd {
	e := &MountEnd{cfg: cfg}
	e.order.taken[byStream] = 1 // the welcome
	e.order.init(cfg.Stream.Context(), cfg.Cancel, func(d *wire.Down, _ bool) (func(), error) {
		return nil, cfg.Take(d)
	})
	e.tried.Store(cfg.Dial == nil || len(cfg.Token) != len(Token{}))
	return e
}

// Each delivers messages to Take until the stream or the lane fails, and returns the reason. Take
// is not called after Each has returned.
func (e *MountEnd) Each() error {
	err := inside.Each(e.cfg.Stream, func(d *wire.Down, handed bool) (func(), error) {
		return e.order.deliver(d, byStream, d.After, handed)
	})
	return e.order.stopDelivery(wire.FromStatus(err))
}

// Close ends the stream, and waits for the connecting goroutine. All sends must have returned.
func (e *MountEnd) Close() {
	e.cfg.Cancel()
	e.opening.Wait()
}

// Send sends a message on the stream.
func (e *MountEnd) Send(up *wire.Up) error {
	up.After = e.sent.countSent(byStream)
	return e.cfg.Stream.SendMsg(up)
}

// Hand sends a command whose answer the caller waits for next. It works as inside.Hand does, but
// also over a network: the caller first lets other goroutines send, and must then run rest unless
// it is nil. If the answer comes soon, rest delivers it.
func (e *MountEnd) Hand(up *wire.Up) (rest func(), err error) {
	c := e.free.Swap(nil)
	if c == nil {
		if e.waited++; e.waited%openEvery == openAt && !e.tried.Swap(true) {
			e.opening.Go(e.connect)
		}
		up.After = e.sent.countSent(byStream)
		return inside.Hand(e.cfg.Stream, up)
	}
	up.After = e.sent.countSent(byLane)
	if err := c.write(up); err != nil {
		return nil, err
	}
	return func() {
		if c.pollReadable() {
			e.readAnswer(c)
		} else {
			go e.readAnswer(c) // the caller may be interrupted
		}
	}, nil
}

func (e *MountEnd) readAnswer(c *conn) {
	d := &wire.Down{}
	err := c.read(d)
	if err == nil {
		_, err = e.order.deliver(d, byLane, d.After, false)
	}
	if err != nil {
		_ = e.order.stopDelivery(err) // Each returns it
		e.cfg.Cancel()
		return
	}
	e.free.Store(c)
}

// connect connects the lane.
func (e *MountEnd) connect() {
	stream := e.cfg.Stream.Context()
	ctx, cancel := context.WithTimeout(stream, openWithin)
	defer cancel()
	c, err := e.cfg.Dial(ctx)
	if err != nil {
		e.tried.Store(false)
		return
	}
	inTime := context.AfterFunc(ctx, func() { abortConn(c) })
	if _, err = c.Write(append(e.cfg.Session[:], e.cfg.Token...)); err == nil {
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	if !inTime() || err != nil {
		abortConn(c)
		e.tried.Store(false)
		return
	}
	context.AfterFunc(stream, func() { abortConn(c) })
	e.free.Store(newConn(c))
}
