package lane

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"lcfs/pkg/inside"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Token names one stream of a session.
type Token [16]byte

// Greeting is the first message on a lane.
type Greeting struct {
	Session lcfs.SessionID
	Token   Token
}

// ReadGreeting reads the greeting from a new connection, and waits 5 s at most.
func ReadGreeting(c net.Conn) (g Greeting, err error) {
	err = c.SetReadDeadline(time.Now().Add(openWithin))
	for _, field := range [][]byte{g.Session[:], g.Token[:]} {
		if err == nil {
			_, err = io.ReadFull(c, field)
		}
	}
	if err == nil {
		err = c.SetReadDeadline(time.Time{})
	}
	if err != nil {
		return g, lcfs.E("open lane", lcfs.Unavailable, err)
	}
	return g, nil
}

// MasterEnd is a master's end of a stream and its lane.
type MasterEnd struct {
	Token Token // for the welcome

	ctx    context.Context
	stream inside.Stream
	order  order[wire.Up]
	lane   atomic.Pointer[conn]
	asked  atomic.Uint64 // id of the lane's command that has no answer yet; 0: none
	sent   counts        // owned by the sending goroutine
}

// NewMasterEnd returns the end of a stream from which only the hello has been read. cancel ends the
// stream, and ctx ends with the stream. take is as for inside.Each; handed is true for the commands
// of a lane.
func NewMasterEnd(ctx context.Context, cancel func(), stream inside.Stream,
	take func(up *wire.Up, handed bool) (rest func(), err error)) *MasterEnd {
	e := &MasterEnd{ctx: ctx, stream: stream}
	rand.Read(e.Token[:])
	e.order.init(ctx, cancel, take)
	return e
}

// Each delivers messages to take until the stream fails, and then ends the stream. take is not
// called after Each has returned.
func (e *MasterEnd) Each() {
	e.order.endStream(inside.Each(e.stream, func(up *wire.Up, handed bool) (func(), error) {
		return e.order.deliver(up, byStream, up.After, handed)
	}))
}

// Send sends the answer to a lane's command on the lane, and all other messages on the stream. A
// mount in this process handles the result of a command in the caller's goroutine. Rows reach it as
// a copy, because they share bytes with the masters' state.
func (e *MasterEnd) Send(d *wire.Down) error {
	if d.Id != 0 && e.asked.CompareAndSwap(d.Id, 0) {
		d.After = e.sent.countSent(byLane)
		return e.lane.Load().write(d)
	}
	d.After = e.sent.countSent(byStream)
	if r := d.GetResult(); r == nil || r.Rows != nil {
		return e.stream.SendMsg(d)
	}
	_, err := inside.Hand(e.stream, d) // a mount never returns a rest
	return err
}

// awaiting counts the goroutines of this process that wait for a lane's next command in a system
// call. Each one blocks a processor, so at most half of the processors may wait this way.
var awaiting atomic.Int32

// Serve makes c the stream's lane, and returns when the stream has ended. The caller has checked
// that c comes from the stream's member, and closes c. Kind Unauthenticated: the token belongs to
// another stream, or this stream has had a lane.
func (e *MasterEnd) Serve(c net.Conn, token Token) error {
	lane := newConn(c)
	if subtle.ConstantTimeCompare(token[:], e.Token[:]) != 1 || !e.lane.CompareAndSwap(nil, lane) {
		return lcfs.Errorf("open lane", lcfs.Unauthenticated, "no stream waits for a lane with this token")
	}
	defer context.AfterFunc(e.ctx, func() { abortConn(c) })()
	_, err := c.Write([]byte{1})
	for most := int32(runtime.GOMAXPROCS(0) / 2); err == nil; {
		if awaiting.Add(1) <= most {
			lane.pollReadable()
		}
		awaiting.Add(-1)
		err = e.serveCommand(lane)
	}
	e.order.endStream(err)
	return err
}

func (e *MasterEnd) serveCommand(lane *conn) error {
	up := &wire.Up{}
	if err := lane.read(up); err != nil {
		return err
	}
	if up.GetCommand() == nil || !e.asked.CompareAndSwap(0, up.Id) {
		return lcfs.Errorf("read from lane", lcfs.Invalid, "a lane takes only commands, and one at a time")
	}
	rest, err := e.order.deliver(up, byLane, up.After, true)
	if rest != nil {
		rest()
	}
	return err
}
