package lane

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// slowStream is one end of a stream whose messages take longer than those of a lane.
type slowStream struct {
	ctx     context.Context
	in, out chan []byte
}

func (s slowStream) Context() context.Context { return s.ctx }

func (s slowStream) SendMsg(m any) error {
	b, err := proto.Marshal(m.(proto.Message))
	s.out <- b
	return err
}

func (s slowStream) RecvMsg(m any) error {
	select {
	case b := <-s.in:
		time.Sleep(rand.N(200 * time.Microsecond))
		return proto.Unmarshal(b, m.(proto.Message))
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

// pair is a stream with both its ends. The master answers each message, and says something unasked
// before and after a command's answer. Both ends fail the test for a message out of order.
type pair struct {
	t        *testing.T
	mount    *MountEnd
	master   *MasterEnd
	listener net.Listener
	ended    chan error // of the mount's Each
	served   chan error // of each Serve
	answers  chan uint64
	lastID   uint64
	onLane   atomic.Int32

	sending    sync.Mutex // at the master
	sent       uint32     // by the master, in the field kind
	ups, downs uint64     // taken
}

func newPair(t *testing.T) *pair {
	ctx, cancel := context.WithCancel(t.Context())
	up, down := make(chan []byte, 1<<12), make(chan []byte, 1<<12)
	p := &pair{t: t, ended: make(chan error, 1), served: make(chan error, 8), answers: make(chan uint64, 1<<12)}
	var err error
	if p.listener, err = memnet.Of(t).Listen("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	p.master = NewMasterEnd(ctx, cancel, slowStream{ctx, up, down}, p.takeUp)
	if err := p.master.Send(&wire.Down{}); err != nil { // the welcome
		t.Fatal(err)
	}
	<-down
	p.mount = NewMountEnd(MountConfig{Stream: slowStream{ctx, down, up}, Cancel: cancel, Token: p.master.Token[:],
		Dial: p.dial,
		Take: p.takeDown})
	var running sync.WaitGroup
	running.Go(p.master.Each)
	running.Go(func() { p.ended <- p.mount.Each() })
	running.Go(func() {
		for c, err := p.listener.Accept(); err == nil; c, err = p.listener.Accept() {
			running.Go(func() {
				defer c.Close()
				g, err := ReadGreeting(c)
				if err == nil {
					err = p.master.Serve(c, g.Token)
				}
				p.served <- err
			})
		}
	})
	t.Cleanup(func() {
		p.mount.Close()
		p.listener.Close()
		running.Wait()
	})
	return p
}

func (p *pair) dial(ctx context.Context) (net.Conn, error) {
	return memnet.Of(p.t).Dial(ctx, p.listener.Addr().String())
}

func (p *pair) takeUp(up *wire.Up, handed bool) (func(), error) {
	if p.ups++; up.Id != p.ups {
		p.t.Errorf("the master got message %d in place %d", up.Id, p.ups)
	}
	answer := func() {
		p.sending.Lock()
		defer p.sending.Unlock()
		for _, id := range []uint64{0, up.Id, 0} {
			p.sent++
			_ = p.master.Send(&wire.Down{Id: id, Kind: p.sent}) // fails at the end of a test
		}
	}
	if handed {
		p.onLane.Add(1)
		return answer, nil
	}
	answer()
	return nil, nil
}

func (p *pair) takeDown(d *wire.Down) error {
	if p.downs++; uint64(d.Kind) != p.downs {
		p.t.Errorf("the mount got message %d in place %d", d.Kind, p.downs)
	}
	if d.Id != 0 {
		p.answers <- d.Id
	}
	return nil
}

// exchangeMessages sends a command between two other messages, and waits for all answers.
func (p *pair) exchangeMessages() {
	p.t.Helper()
	next := func(up *wire.Up) *wire.Up { p.lastID++; up.Id = p.lastID; return up }
	before := p.mount.Send(next(&wire.Up{}))
	rest, err := p.mount.Hand(next(&wire.Up{Body: &wire.Up_Command{Command: &wire.Command{}}}))
	if err := errors.Join(before, err, p.mount.Send(next(&wire.Up{}))); err != nil {
		p.t.Fatal(err)
	}
	if rest != nil {
		rest()
	}
	for range 3 {
		select {
		case <-p.answers:
		case err := <-p.ended:
			p.t.Fatal(err)
		}
	}
}

func (p *pair) roundsOnLane(n int32) {
	for p.onLane.Load() < n {
		p.exchangeMessages()
	}
}

// dialLane connects as a mount would, and returns the connection if the master takes it.
func (p *pair) dialLane(token Token) net.Conn {
	c, err := p.dial(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { c.Close() })
	if _, err = c.Write(append(make([]byte, len(lcfs.SessionID{})), token[:]...)); err == nil {
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	if err != nil {
		return nil
	}
	return c
}

// TestOneOrder holds that no message overtakes one on the other connection, in either direction.
func TestOneOrder(t *testing.T) { memnet.Run(t, testOneOrder) }

func testOneOrder(t *testing.T) {
	newPair(t).roundsOnLane(100)
}

func TestStreamEndsWithItsLane(t *testing.T) { memnet.Run(t, testStreamEndsWithItsLane) }

func testStreamEndsWithItsLane(t *testing.T) {
	p := newPair(t)
	p.roundsOnLane(1)
	p.master.lane.Load().Close()
	if err := <-p.ended; err == nil {
		t.Error("the stream has ended without a reason")
	}
}

// TestRefusedLanes holds that a stream takes one lane, with its token, and goes on after others.
func TestRefusedLanes(t *testing.T) { memnet.Run(t, testRefusedLanes) }

func testRefusedLanes(t *testing.T) {
	p := newPair(t)
	if p.dialLane(Token{1}) != nil {
		t.Error("a lane with another token was taken")
	}
	p.roundsOnLane(1)
	if p.dialLane(p.master.Token) != nil {
		t.Error("a second lane was taken")
	}
	p.roundsOnLane(2)
}

func TestBadMessages(t *testing.T) {
	frame := func(up *wire.Up) []byte {
		b, _ := proto.Marshal(up)
		return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)
	}
	for name, c := range map[string]struct {
		bytes []byte
		want  lcfs.Kind
	}{
		"too long":    {binary.BigEndian.AppendUint32(nil, maxMessage+1), lcfs.Limit},
		"no protobuf": {[]byte{0, 0, 0, 1, 0xff}, lcfs.Corrupt},
		"no command":  {frame(&wire.Up{Id: 1}), lcfs.Invalid},
	} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T) { testBadMessages(t, c.bytes, c.want) })
		})
	}
}

func testBadMessages(t *testing.T, bytes []byte, want lcfs.Kind) {
	p := newPair(t)
	if _, err := p.dialLane(p.master.Token).Write(bytes); err != nil {
		t.Fatal(err)
	}
	if err := <-p.served; lcfs.KindOf(err) != want {
		t.Errorf("the lane has ended with %v, want %v", err, want)
	}
	<-p.ended
}
