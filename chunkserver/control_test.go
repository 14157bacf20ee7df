package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// fakeMaster is a leader with one chunkserver. The test controls each message that it sends.
type fakeMaster struct {
	wire.UnimplementedControlServer
	streams chan *fakeStream
}

type fakeStream struct {
	grpc.BidiStreamingServer[wire.Report, wire.Order]
	end chan struct{}
}

func (m *fakeMaster) Stream(s grpc.BidiStreamingServer[wire.Report, wire.Order]) error {
	f := &fakeStream{s, make(chan struct{})}
	m.streams <- f
	select {
	case <-f.end:
	case <-s.Context().Done():
	}
	return nil
}

// presentRelease passes client.CheckRelease.
type presentRelease struct{ wire.UnimplementedAdminServer }

func (presentRelease) GetLineage(context.Context, *wire.LineageRequest) (*wire.LineageReply, error) {
	return &wire.LineageReply{}, nil
}

func startMaster(t *testing.T, ca *pki.CA) (m *fakeMaster, addr string) {
	id, err := ca.NewIdentity(lcfs.RoleMaster, "master-1", time.Now())
	check(t, err)
	l, err := memnet.Of(t).Listen("127.0.0.1:0")
	check(t, err)
	forGRPC, forRaft := pki.Split(l, id.ServerTLS())
	m = &fakeMaster{streams: make(chan *fakeStream)}
	g := grpc.NewServer(grpc.Creds(wire.ServerCreds()))
	wire.RegisterControlServer(g, m)
	wire.RegisterAdminServer(g, presentRelease{})
	go func() { _ = g.Serve(forGRPC) }()
	t.Cleanup(func() { g.Stop(); forRaft.Close() })
	return m, l.Addr().String()
}

// awaitStream waits for a server that looks for a leader.
func (m *fakeMaster) awaitStream(t *testing.T) *fakeStream {
	t.Helper()
	select {
	case s := <-m.streams:
		return s
	case <-time.After(time.Minute):
		t.Fatal("the server does not look for a leader")
		return nil
	}
}

// nextReport returns the next report that is not a heartbeat.
func (s *fakeStream) nextReport(t *testing.T) *wire.Report {
	t.Helper()
	for {
		r, err := s.Recv()
		check(t, err)
		if u := r.GetUsage(); u == nil {
			return r
		} else if u.Capacity == 0 || u.Free > u.Capacity {
			t.Errorf("usage %v", u)
		}
	}
}

func (s *fakeStream) attach(t *testing.T, term uint64, key pki.TicketKey) []*wire.Held {
	t.Helper()
	a := s.nextReport(t).GetAttach()
	check(t, s.Send(&wire.Order{Term: term, Incarnation: 1,
		Body: &wire.Order_Attached{Attached: &wire.Attached{Now: time.Now().UnixNano()}}}))
	keys := &wire.Keys{Now: time.Now().UnixNano()}
	for _, k := range key.ServerKeys("cs-1", time.Now()) {
		keys.Keys = append(keys.Keys, &wire.HourKey{Hour: k.Hour, Key: k.Key[:]})
	}
	check(t, s.Send(&wire.Order{Term: term, Incarnation: 1, Body: &wire.Order_Keys{Keys: keys}}))
	i := s.nextReport(t).GetInventory()
	if a == nil || !i.GetDone() {
		t.Fatalf("attach %v, inventory %v", a, i)
	}
	return i.Replicas
}

// runOrder has the server do something and gives its report.
func (s *fakeStream) runOrder(t *testing.T, o *wire.Order) *wire.Report {
	t.Helper()
	o.Id, o.Incarnation = 77, 1
	check(t, s.Send(o))
	r := s.nextReport(t)
	if r.Id != o.Id {
		t.Errorf("report %v answers another order", r)
	}
	return r
}

// TestIntroductionIsNotRecorded: a restored master introduces itself, and then gives way. The old
// masters must not hear of its incarnation, or they would end all sessions.
func TestIntroductionIsNotRecorded(t *testing.T) { memnet.Run(t, testIntroductionIsNotRecorded) }

func testIntroductionIsNotRecorded(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	check(t, err)
	m, addr := startMaster(t, ca)
	id, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now())
	check(t, err)
	cfg := newConfig(t)
	check(t, Setup(cfg, id, []string{addr}))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, cfg, nil) }()
	defer func() { cancel(); <-ended }()

	restored := m.awaitStream(t)
	before := restored.nextReport(t).GetAttach()
	check(t, restored.Send(&wire.Order{Term: 9, Incarnation: 2,
		Body: &wire.Order_Introduction{Introduction: &wire.Introduction{}}}))
	if r := restored.nextReport(t); r.GetIntroduction() == nil || r.Kind != 0 {
		t.Fatalf("the server answers %v", r)
	}
	close(restored.end)
	after := m.awaitStream(t).nextReport(t).GetAttach()
	if after.Incarnation != before.Incarnation || after.Term != before.Term {
		t.Errorf("the server claims incarnation %d and term %d", after.Incarnation, after.Term)
	}
}

// A chunkserver attaches, gets the keys, obeys, follows a new leader and no old one, and tells
// after a restart what it has.
func TestControl(t *testing.T) { memnet.Run(t, testControl) }

func testControl(t *testing.T) {
	c := &cluster{t: t, cid: lcfs.NewClusterID(), key: pki.NewTicketKey(), session: lcfs.NewSessionID()}
	ca, err := pki.NewCA(c.cid)
	check(t, err)
	m, addr := startMaster(t, ca)
	id, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now())
	check(t, err)
	cfg := newConfig(t)
	cfg.HTTP = "127.0.0.1:0"
	check(t, Setup(cfg, id, []string{"127.0.0.1:1", addr})) // nobody is at the first
	run := func(term uint64) (stream *fakeStream, held []*wire.Held, stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ended, ready := make(chan error, 1), make(chan *Server, 1)
		go func() { ended <- Run(ctx, cfg, func(s *Server) { ready <- s }) }()
		stream = <-m.streams
		held = stream.attach(t, term, c.key)
		c.servers = []*Server{<-ready}
		return stream, held, func() { cancel(); check(t, <-ended) }
	}

	stream, _, stop := run(1)
	c.data = client.NewData(client.Config{CID: c.cid, Network: memnet.Of(t)})
	defer c.data.Close()
	c.bypassGates()
	w := c.openForWriting()
	check(t, w.append(100_000))
	length, root := uint32(len(w.bytes)), w.root(len(w.bytes))
	_, err = w.chain.Sync(t.Context(), length, root)
	check(t, err)
	finalize := &wire.Finalize{Chunk: w.row.Id, Salt: saltOf(w.row.Header), Epoch: 7, Length: length, Root: root[:]}
	r := stream.runOrder(t, &wire.Order{Term: 1, Body: &wire.Order_Finalize{Finalize: finalize}})
	if r.Kind != 0 || r.GetFinalized().GetLength() != length {
		t.Errorf("got %v", r)
	}
	check(t, c.openForWriting().append(1000)) // stays open

	close(stream.end)
	stream = <-m.streams
	stream.attach(t, 2, c.key)
	check(t, stream.Send(&wire.Order{Term: 1, Incarnation: 1, Body: &wire.Order_Finalize{Finalize: finalize}}))
	stream = <-m.streams // an order of the past: the server turns to the leader of the present
	stream.attach(t, 2, c.key)
	stop()

	stream, held, stop := run(2)
	slices.SortFunc(held, func(a, b *wire.Held) int { return int(a.Chunk) - int(b.Chunk) })
	if len(held) != 2 || store.State(held[0].State) != store.Good || lcfs.Hash(held[0].Root) != root ||
		store.State(held[1].State) != store.Frozen {
		t.Errorf("inventory after a restart: %v", held)
	}
	finalize.Epoch++
	if r = stream.runOrder(t, &wire.Order{Term: 2, Body: &wire.Order_Finalize{Finalize: finalize}}); lcfs.Kind(
		r.Kind) != lcfs.NotFound {
		t.Errorf("order for another replica: %v", r)
	}
	r = stream.runOrder(t, &wire.Order{Term: 2, Body: &wire.Order_Erase{Erase: &wire.Erase{Chunk: w.row.Id,
		Salt: saltOf(w.row.Header), Epoch: 7}}})
	if _, err := c.servers[0].store.Get(1); r.Kind != 0 || r.GetErased() == nil || !errors.Is(err, lcfs.NotFound) {
		t.Errorf("got %v, then %v", r, err)
	}
	stop()
}

// A server whose masters are gone tries its own machine, but obeys no restored master there.
func TestGuessedMaster(t *testing.T) { memnet.Run(t, testGuessedMaster) }

func testGuessedMaster(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	check(t, err)
	m, addr := startMaster(t, ca)
	id, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now())
	check(t, err)
	cfg := newConfig(t)
	check(t, Setup(cfg, id, []string{addr}))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, cfg, nil) }()
	lead := func(incarnation uint32) (newest uint32) {
		stream := m.awaitStream(t)
		defer close(stream.end)
		newest = stream.nextReport(t).GetAttach().Incarnation
		moved := []string{strings.Replace(addr, "127.0.0.1", "192.0.2.1", 1)} // nobody is there
		check(t, stream.Send(&wire.Order{Term: 1, Incarnation: incarnation,
			Body: &wire.Order_Attached{Attached: &wire.Attached{Masters: moved}}}))
		return newest
	}
	lead(1)
	lead(2)
	if newest := lead(1); newest != 1 {
		t.Errorf("the server has obeyed incarnation %d at a guessed address", newest)
	}
	cancel()
	check(t, <-ended)
}

// TestLeaderGoes ends a leader while a server sends an inventory that is larger than the stream's
// buffers.
func TestLeaderGoes(t *testing.T) { memnet.Run(t, testLeaderGoes) }

func testLeaderGoes(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	check(t, err)
	m, addr := startMaster(t, ca)
	id, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now())
	check(t, err)
	cfg := newConfig(t)
	check(t, Setup(cfg, id, []string{addr}))
	for n := range lcfs.ChunkID(25 * inventoryPage) { // their headers will do
		dir := filepath.Join(cfg.Disks[0], "chunks", fmt.Sprintf("%02x", uint8(n)))
		check(t, os.MkdirAll(dir, 0o700))
		check(t, os.WriteFile(filepath.Join(dir, n.String()+".chunk"), seal.Header{Chunk: n, Suite: 1}.Append(nil),
			0o600))
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, cfg, nil) }()
	for range 2 {
		stream := m.awaitStream(t)
		stream.nextReport(t)
		check(t, stream.Send(&wire.Order{Term: 1, Incarnation: 1,
			Body: &wire.Order_Attached{Attached: &wire.Attached{}}}))
		close(stream.end)
	}
	cancel()
	check(t, <-ended)
}

// TestHangingDisk: a server attaches to the next leader while a disk hangs over an order of the
// last one.
func TestHangingDisk(t *testing.T) { memnet.Run(t, testHangingDisk) }

func testHangingDisk(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	check(t, err)
	m, addr := startMaster(t, ca)
	id, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now())
	check(t, err)
	cfg := newConfig(t)
	check(t, Setup(cfg, id, []string{addr}))
	ctx, cancel := context.WithCancel(t.Context())
	ended, ready := make(chan error, 1), make(chan *Server, 1)
	go func() { ended <- Run(ctx, cfg, func(s *Server) { ready <- s }) }()
	key := pki.NewTicketKey()
	stream := m.awaitStream(t)
	stream.attach(t, 1, key)

	header := seal.Header{Chunk: 1, Suite: 1, Salt: lcfs.NewSalt()}.Append(nil)
	_, err = (<-ready).store.Create([lcfs.ChunkHeaderSize]byte(header), 7, merkle.BLAKE3)
	check(t, err)
	root := merkle.RootOf(merkle.BLAKE3, []lcfs.Hash{merkle.LeafHash(merkle.BLAKE3, header)})
	finalize := &wire.Order_Finalize{Finalize: &wire.Finalize{Chunk: 1, Salt: saltOf(header), Epoch: 7,
		Length: lcfs.ChunkHeaderSize, Root: root[:]}}
	reached, release := cfg.Fault.Block("store.sync", 1)
	check(t, stream.Send(&wire.Order{Term: 1, Incarnation: 1, Body: finalize}))
	<-reached
	close(stream.end)
	stream = m.awaitStream(t)
	if held := stream.attach(t, 2, key); len(held) != 1 || store.State(held[0].State) != store.Frozen {
		t.Errorf("inventory: %v", held)
	}
	release()
	if r := stream.runOrder(t, &wire.Order{Term: 2, Body: finalize}); r.Kind != 0 || r.GetFinalized() == nil {
		t.Errorf("got %v", r)
	}
	cancel()
	check(t, <-ended)
}
