package session

import (
	"testing"
	"time"

	"google.golang.org/grpc"

	"lcfs/pkg/wire"
)

// masters is a gRPC server whose answers the test gives, stream by stream.
type masters struct {
	wire.UnimplementedSessionServer
	t       *testing.T
	streams chan *peer
}

// peer is the master's end of a stream.
type peer struct {
	grpc.BidiStreamingServer[wire.Up, wire.Down]
	t   *testing.T
	end chan struct{}
}

func (m *masters) Stream(s grpc.BidiStreamingServer[wire.Up, wire.Down]) error {
	p := &peer{s, m.t, make(chan struct{})}
	select {
	case m.streams <- p:
	case <-s.Context().Done():
		return nil
	}
	select {
	case <-p.end:
	case <-s.Context().Done():
	}
	return nil
}

// welcomeNextStream takes the next stream and welcomes it.
func (m *masters) welcomeNextStream(lease bool) (*peer, *wire.Hello) {
	m.t.Helper()
	p := <-m.streams
	up := p.next()
	h := up.GetHello()
	if h == nil {
		m.t.Fatalf("first came %v", up)
	}
	p.sendDown(&wire.Down{Id: up.Id, Body: &wire.Down_Welcome{Welcome: &wire.Welcome{Lease: lease,
		Now: time.Now().UnixNano()}}})
	return p, h
}

func (p *peer) sendDown(d *wire.Down) {
	p.t.Helper()
	if err := p.Send(d); err != nil {
		p.t.Error(err)
	}
}

// next returns the next message; nil if the mount has ended the stream.
func (p *peer) next() *wire.Up {
	up, err := p.Recv()
	if err != nil {
		return nil
	}
	return up
}

// nextRequest returns the next message that is no keep-alive; those are answered.
func (p *peer) nextRequest() *wire.Up {
	p.t.Helper()
	for {
		up := p.next()
		if up == nil {
			p.t.Fatal("the stream has ended")
		}
		if up.GetKeepAlive() == nil {
			return up
		}
		p.answerKeepAlive(up)
	}
}

func (p *peer) answerKeepAlive(up *wire.Up) {
	p.sendDown(&wire.Down{Id: up.Id, Body: &wire.Down_Alive{Alive: &wire.Alive{Now: time.Now().UnixNano()}}})
}

// serve answers keep-alives, and ends the session when it is asked to, until the stream ends.
func (p *peer) serve() {
	for up := p.next(); up != nil; up = p.next() {
		if up.GetKeepAlive() != nil {
			p.answerKeepAlive(up)
		}
		if up.GetCommand().GetEndSession() != nil {
			p.sendDown(&wire.Down{Id: up.Id, Body: &wire.Down_Result{Result: &wire.Result{}}})
		}
	}
}

func (p *peer) hangUp() { close(p.end) }
