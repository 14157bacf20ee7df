package master

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

const patience = harness.Patience

// testConfig returns a master on the test's network, with the product's timeouts.
func testConfig(t testing.TB) Config {
	if _, isTest := t.(*testing.T); isTest && memnet.Of(t).Dialer == nil {
		t.Fatal("a stall would fail this test: start it with inVirtualTime")
	}
	c := Default()
	c.Dir = filepath.Join(shortDir(t), "m")
	c.Listen, c.Gossip, c.HTTP = freeAddress(t), "", "127.0.0.1:0"
	c.Network, c.Replicas = memnet.Of(t), 2
	c.CodingLeast, c.ShardDelay = 10*lcfs.LeafSize, time.Second
	if testing.Verbose() {
		c.Log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo}))
	}
	return c
}

// shortDir leaves room for the control socket.
func shortDir(t testing.TB) string {
	dir, err := os.MkdirTemp("", "lcfs")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// start runs a master until the test ends or stop is called.
func start(t testing.TB, c Config) (m *Master, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan *Master, 1), make(chan error, 1)
	go func() { done <- Run(ctx, c, func(m *Master) { ready <- m }) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("master ended with %v", err)
		}
	})
	t.Cleanup(stop)
	select {
	case m = <-ready:
	case err := <-done:
		done <- err
		t.Fatal(err)
	case <-time.After(patience):
		t.Fatal("master does not serve")
	}
	return m, stop
}

func startNew(t testing.TB, c Config) (m *Master, stop func()) {
	t.Helper()
	if err := Init(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	return start(t, c)
}

func join(t testing.TB, m *Master, role lcfs.Role, id string) *pki.Identity {
	t.Helper()
	text, err := m.CreateToken(role, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	identity, _, err := memnet.Of(t).Enrol(t.Context(), token, role, id, "", "")
	if err != nil {
		t.Fatal(err)
	}
	return identity
}

// fakeMount speaks the session protocol, one stream at a time.
type fakeMount struct {
	t        testing.TB
	identity *pki.Identity
	addr     string
	network  client.Network
	sid      lcfs.SessionID
	seq      uint64
	did      []done
	deaf     bool // it acknowledges no answer

	stream  grpc.BidiStreamingClient[wire.Up, wire.Down]
	sending sync.Mutex // gRPC wants one sender at a time
	cancel  context.CancelFunc
	welcome *wire.Welcome
	id      uint64
	answers chan *wire.Down // that were asked for, but for keep-alives
	unasked chan *wire.Down // but for lists of servers
	servers atomic.Pointer[serverList]
	warned  atomic.Bool // of scarce room, by the last answer to a keep-alive
	// the newest that the masters have sent
	position atomic.Pointer[wire.LogPosition]
}

// serverList has the chunkservers of which a mount has heard.
type serverList struct {
	ids     []string
	updates []*wire.Servers // from the last whole list on
}

// apply returns the list after an update.
func (l *serverList) apply(update *wire.Servers) *serverList {
	change := mustGet(update.Changes())
	if change.Whole {
		l = &serverList{}
	}
	ids := slices.DeleteFunc(slices.Clone(l.ids), func(id string) bool { return slices.Contains(change.Gone, id) })
	for _, s := range change.Servers {
		if !slices.Contains(ids, s.Id) {
			ids = append(ids, s.Id)
		}
	}
	return &serverList{ids, append(slices.Clip(l.updates), update)}
}

// creatorKeys has a *keys.Identity for each lcfs.ClusterID.
var creatorKeys sync.Map

// creatorKey returns the key with which format makes the cluster's first volume.
func (f *fakeMount) creatorKey() *keys.Identity {
	key, _ := creatorKeys.LoadOrStore(f.identity.CID, mustGet(keys.NewIdentity()))
	return key.(*keys.Identity)
}

// done is a command with its first answer.
type done struct {
	command *wire.Command
	answer  *wire.Down
}

func newMount(t testing.TB, m *Master) *fakeMount {
	return newMountAs(t, m, join(t, m, lcfs.RoleClient, ""))
}

func newMountAs(t testing.TB, m *Master, identity *pki.Identity) *fakeMount {
	f := &fakeMount{t: t, identity: identity, addr: m.Addr(), network: memnet.Of(t), sid: lcfs.NewSessionID()}
	f.servers.Store(&serverList{})
	return f
}

// connect is sendHello with this version and the creator's key, unless h has others.
func (f *fakeMount) connect(h *wire.Hello) *wire.Down {
	f.t.Helper()
	h.Build = cmp.Or(h.Build, version.Current())
	if h.Member == nil {
		h.Member, h.Proof = f.creatorKey().Sign(keys.Claim{CID: f.identity.CID, Session: f.sid, Machine: f.identity.ID})
	}
	return f.sendHello(h)
}

// sendHello opens a stream and says hello. The answer is the welcome, or a refusal. Without
// h.Leases, the mount returns each lease on a directory at once.
func (f *fakeMount) sendHello(h *wire.Hello) *wire.Down {
	f.t.Helper()
	if f.cancel != nil {
		f.cancel()
	}
	conn, err := f.network.Master(f.identity)(f.addr)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { conn.Close() })
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	f.t.Cleanup(cancel)
	if f.stream, err = wire.NewSessionClient(conn).Stream(ctx); err != nil {
		f.t.Fatal(err)
	}
	h.Sid, h.Mount, h.Host = f.sid[:], "/mnt/test", "here"
	f.id++
	// Recv has the reason if this fails
	_ = f.stream.Send(&wire.Up{Id: f.id, Body: &wire.Up_Hello{Hello: h}})
	d, err := f.stream.Recv()
	if err = wire.FromStatus(err); lcfs.KindOf(err) == lcfs.Unauthenticated { // the certificate counts no more
		return &wire.Down{Kind: uint32(lcfs.Unauthenticated), Error: err.Error()}
	}
	if err != nil {
		f.t.Fatal(err)
	}
	if d.Position != nil {
		f.position.Store(d.Position)
	}
	if f.welcome = d.GetWelcome(); f.welcome != nil {
		f.answers, f.unasked = make(chan *wire.Down, 10000), make(chan *wire.Down, 100)
		go f.read(f.stream, f.answers, f.unasked, h.Leases)
		go f.keepAlive(ctx, f.stream)
	}
	return d
}

func (f *fakeMount) read(s grpc.BidiStreamingClient[wire.Up, wire.Down], answers, unasked chan *wire.Down,
	keepsLeases bool) {
	defer close(answers)
	for {
		d, err := s.Recv()
		if err != nil {
			return
		}
		if d.Position != nil {
			f.position.Store(d.Position)
		}
		switch {
		case d.GetServers() != nil:
			f.servers.Store(f.servers.Load().apply(d.GetServers()))
		case !keepsLeases && len(d.GetGrant().GetDirs()) > 0:
			f.send(s, &wire.Up{Body: &wire.Up_Returned{Returned: &wire.Returned{Dirs: d.GetGrant().Dirs}}})
		case !keepsLeases && len(d.GetRecall().GetDirs()) > 0: // these are returned already
		case d.GetAlive() != nil:
			f.warned.Store(d.GetAlive().Scarce)
		case d.GetCompact() != nil && len(unasked) > cap(unasked)/2:
			// the leader repeats its request, as this mount moves no bytes and the test reads none
		case d.Id == 0:
			unasked <- d
		default:
			answers <- d
		}
	}
}

func (f *fakeMount) keepAlive(ctx context.Context, s grpc.BidiStreamingClient[wire.Up, wire.Down]) {
	for ctx.Err() == nil {
		time.Sleep(2 * time.Second) // as a mount does
		f.send(s, &wire.Up{Id: 1 << 60, Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{}}})
	}
}

func (f *fakeMount) send(s grpc.BidiStreamingClient[wire.Up, wire.Down], up *wire.Up) {
	f.sending.Lock()
	defer f.sending.Unlock()
	_ = s.Send(up) // reading shows it
}

// say sends a request and gives its id.
func (f *fakeMount) say(up *wire.Up) uint64 {
	f.id++
	up.Id = f.id
	f.send(f.stream, up)
	return f.id
}

func (f *fakeMount) next() *wire.Down {
	f.t.Helper()
	select {
	case d, ok := <-f.answers:
		if !ok {
			f.t.Fatal("the stream ended")
		}
		return d
	case <-time.After(patience):
		f.t.Fatal("no answer")
	}
	return nil
}

// awaitUnasked waits for an unasked message.
func (f *fakeMount) awaitUnasked() *wire.Down {
	f.t.Helper()
	select {
	case d := <-f.unasked:
		return d
	case <-time.After(patience):
		f.t.Fatal("nothing heard")
	}
	return nil
}

func (f *fakeMount) get(g *wire.Get) *wire.Rows {
	f.t.Helper()
	id := f.say(&wire.Up{Body: &wire.Up_Get{Get: g}})
	d := f.next()
	if d.Id != id || d.GetRows() == nil {
		f.t.Fatalf("answer to a get: %v", d)
	}
	return d.GetRows()
}

// do sends a command under the next number and waits for its result.
func (f *fakeMount) do(c *wire.Command) *wire.Down {
	f.t.Helper()
	f.seq++
	if c.Seq = f.seq; !f.deaf {
		c.Acked = f.seq - 1
	}
	d := f.repeat(c)
	f.did = append(f.did, done{c, d})
	return d
}

func (f *fakeMount) repeat(c *wire.Command) *wire.Down {
	f.t.Helper()
	id := f.say(&wire.Up{Body: &wire.Up_Command{Command: c}})
	d := f.next()
	if d.Id != id {
		f.t.Fatalf("answer to %d, want %d: %v", d.Id, id, d)
	}
	return d
}

func (f *fakeMount) must(c *wire.Command) *wire.Result {
	f.t.Helper()
	d := f.do(c)
	if d.Kind != 0 || d.GetResult() == nil {
		f.t.Fatalf("refused: %v", d)
	}
	return d.GetResult()
}

func commit(c *meta.Commit) *wire.Command {
	return &wire.Command{Body: &wire.Command_Commit{Commit: c.Append(nil)}}
}

// format makes the volume, with its keyring and the root directory, and returns its owner.
func (f *fakeMount) format() *keys.Identity {
	f.t.Helper()
	id := f.creatorKey()
	ring, err := keys.Format(id, keys.DefaultParams())
	if err != nil {
		f.t.Fatal(err)
	}
	f.must(&wire.Command{Body: &wire.Command_PutKeyring{PutKeyring: &wire.PutKeyring{Keyring: ring.Bytes()}}})
	f.must(commit(&meta.Commit{Inodes: []meta.Inode{{Ino: lcfs.RootIno, FID: ring.RootFID(), Mode: meta.TypeDir | 0o755,
		V:      1,
		Parent: lcfs.RootIno, ParentFID: ring.RootFID(), Auth: []byte("auth")}}}))
	return id
}

func (f *fakeMount) newRange() lcfs.Ino {
	f.t.Helper()
	return lcfs.Ino(f.must(&wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: 1}}}).First)
}

func (f *fakeMount) openChunk(avoid ...string) *wire.Down {
	f.t.Helper()
	salt := lcfs.NewSalt()
	return f.do(&wire.Command{Body: &wire.Command_OpenChunk{OpenChunk: &wire.OpenChunk{Suite: 1, Salt: salt[:],
		Vid: make([]byte, 16), Avoid: avoid}}})
}

// inode reads a record.
func (f *fakeMount) inode(ino lcfs.Ino) (n meta.Inode, ok bool) {
	f.t.Helper()
	rows := f.get(&wire.Get{Inodes: []uint64{uint64(ino)}}).Inodes
	if len(rows) == 0 {
		return n, false
	}
	n, err := meta.ParseInode(rows[0])
	if err != nil {
		f.t.Fatal(err)
	}
	return n, true
}

// fakeServer is a chunkserver that obeys at once and stores nothing.
type fakeServer struct {
	t        testing.TB
	id       string
	identity *pki.Identity
	keys     *pki.ServerKeys
	addr     string                        // of the data plane
	orders   chan *wire.Order              // to finalize, erase and copy
	attached atomic.Pointer[wire.Attached] // the newest that came after the first
	usage    atomic.Pointer[wire.Usage]    // what it says of its disks
	mute     bool                          // says that once
	doubted  atomic.Uint64                 // a chunk that it reports with each heartbeat
	copyTime atomic.Int64                  // how long each copy takes
	position *wire.LogPosition             // what it knows of the masters' log
	stop     context.CancelFunc
	sending  sync.Mutex // gRPC wants one sender at a time
}

// dataPort has a server greet those who come to its data port, as long as up is true.
func (s *fakeServer) dataPort(cid lcfs.ClusterID, up *atomic.Bool) {
	l, err := memnet.Of(s.t).Listen("127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { l.Close() })
	s.addr = l.Addr().String()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if up.Load() {
				_, _ = wire.AcceptData(conn, cid, s.keys, time.Now()) // the other side shows it
			} // a stopped process takes connections too
			s.t.Cleanup(func() { conn.Close() })
		}
	}()
}

func newServer(t testing.TB, m *Master, id string, boot uint64) *fakeServer {
	t.Helper()
	s := prepareServer(t, m, id)
	s.attach(m, boot)
	return s
}

// prepareServer makes a server that has yet to attach.
func prepareServer(t testing.TB, m *Master, id string) *fakeServer {
	t.Helper()
	s := &fakeServer{t: t, id: id, identity: join(t, m, lcfs.RoleChunkserver, id),
		keys: pki.NewServerKeys(lcfs.ServerID(id)),
		// nobody listens there: whoever is probed is found dead
		addr: "127.0.0.1:1", orders: make(chan *wire.Order, 1000)}
	s.usage.Store(&wire.Usage{Capacity: 10 << 30, Free: 9 << 30})
	return s
}

// reportAttach returns the first message of a chunkserver of this version, unless a has another.
func reportAttach(a *wire.Attach) *wire.Report {
	a.Build = cmp.Or(a.Build, version.Current())
	return &wire.Report{Body: &wire.Report_Attach{Attach: a}}
}

func (s *fakeServer) attach(m *Master, boot uint64) {
	s.t.Helper()
	conn, err := memnet.Of(s.t).Master(s.identity)(m.Addr())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	ctx, cancel := context.WithCancel(context.Background())
	s.stop = cancel
	s.t.Cleanup(cancel)
	stream, err := wire.NewControlClient(conn).Stream(ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	reports := []*wire.Report{
		reportAttach(&wire.Attach{Boot: boot, Addr: s.addr, Position: s.position}),
		{Body: &wire.Report_Inventory{Inventory: &wire.Inventory{Done: true}}},
		{Body: &wire.Report_Usage{Usage: s.usage.Load()}},
	}
	for _, r := range reports {
		if err := stream.Send(r); err != nil {
			s.t.Fatal(err)
		}
	}
	first, err := stream.Recv()
	if err != nil || first.GetAttached() == nil {
		s.t.Fatalf("%v, %v", first, wire.FromStatus(err))
	}
	keys := make(chan struct{})
	go s.sendHeartbeats(ctx, stream)
	go s.handleOrders(stream, sync.OnceFunc(func() { close(keys) }))
	<-keys
}

// sendHeartbeats is the heartbeat.
func (s *fakeServer) sendHeartbeats(ctx context.Context, stream grpc.BidiStreamingClient[wire.Report, wire.Order]) {
	for ctx.Err() == nil && !s.mute {
		s.sending.Lock()
		_ = stream.Send(&wire.Report{Body: &wire.Report_Usage{Usage: s.usage.Load()}})
		if id := s.doubted.Load(); id != 0 {
			_ = stream.Send(&wire.Report{Body: &wire.Report_DoubtedChunk{DoubtedChunk: id}})
		}
		s.sending.Unlock()
		time.Sleep(time.Second) // as a chunkserver does
	}
}

func (s *fakeServer) handleOrders(stream grpc.BidiStreamingClient[wire.Report, wire.Order], ready func()) {
	for {
		o, err := stream.Recv()
		if err != nil {
			return
		}
		var r *wire.Report
		switch b := o.Body.(type) {
		case *wire.Order_Keys:
			for _, k := range b.Keys.Keys {
				s.keys.Set(pki.ServerKey{Hour: k.Hour, Key: [32]byte(k.Key)})
			}
			ended := make([]lcfs.SessionID, len(b.Keys.Ended))
			for i, sid := range b.Keys.Ended {
				ended[i] = lcfs.SessionID(sid)
			}
			s.keys.End(time.Now(), ended...)
			ready()
			continue
		case *wire.Order_Attached:
			s.attached.Store(b.Attached)
			continue
		case *wire.Order_Finalize:
			f := b.Finalize
			r = &wire.Report{Id: o.Id, Body: &wire.Report_Finalized{Finalized: &wire.Finalized{Chunk: f.Chunk,
				Epoch: f.Epoch, Length: f.Length, Root: f.Root}}}
		case *wire.Order_Copy:
			time.Sleep(time.Duration(s.copyTime.Load()))
			f := b.Copy
			r = &wire.Report{Id: o.Id, Body: &wire.Report_Finalized{Finalized: &wire.Finalized{Chunk: f.Chunk,
				Epoch: f.Epoch, Length: f.Length, Root: f.Root}}}
		case *wire.Order_Erase:
			r = &wire.Report{Id: o.Id, Body: &wire.Report_Erased{Erased: &wire.Erased{Chunk: b.Erase.Chunk,
				Epoch: b.Erase.Epoch}}}
		default:
			continue
		}
		s.orders <- o
		s.sending.Lock()
		_ = stream.Send(r) // reading shows it
		s.sending.Unlock()
	}
}

// receipt returns what the server would answer to a sync.
func (s *fakeServer) receipt(row *wire.ChunkRow, length int, root lcfs.Hash) []byte {
	s.t.Helper()
	return s.receiptAs(lcfs.ServerID(s.id), row, length, root)
}

// receiptAs is receipt in the name of another server.
func (s *fakeServer) receiptAs(name lcfs.ServerID, row *wire.ChunkRow, length int, root lcfs.Hash) []byte {
	s.t.Helper()
	for _, r := range row.Replicas {
		if r.Server != s.id {
			continue
		}
		c, key, err := s.keys.OpenCapability(r.Capability, time.Now())
		if err != nil {
			s.t.Fatal(err)
		}
		if key != pki.ReceiptKey(r.ReceiptKey) || c.Ops&pki.OpSync == 0 {
			s.t.Fatal("the mount and the server have different receipt keys")
		}
		c.Server = name
		receipt := key.Receipt(&c, 1, lcfs.ChunkID(row.Id), int64(length), root)
		return receipt.Append(nil)
	}
	s.t.Fatalf("no replica on %s", s.id)
	return nil
}

func (s *fakeServer) order() *wire.Order {
	s.t.Helper()
	select {
	case o := <-s.orders:
		return o
	case <-time.After(patience):
		s.t.Fatal("no order")
	}
	return nil
}

// chunkRootOf returns the root of a chunk's file with that content behind the header.
func chunkRootOf(header, content []byte) lcfs.Hash {
	tree := merkle.NewTree(merkle.BLAKE3)
	tree.Write(header)
	tree.Write(content)
	return tree.Root()
}

// settle proposes a command of the leader's own.
func (l *leader) settle(cmd state.Command) (*state.Result, error) { return l.term.Propose(cmd) }
