package chunkserver

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// cluster is some chunkservers, and what a master would hand out.
type cluster struct {
	t       testing.TB
	cid     lcfs.ClusterID
	key     pki.TicketKey
	session lcfs.SessionID
	servers []*Server
	gates   []*gate // in front of each server
	faults  []*fault.Set
	dirs    []string
	data    *client.Data // a mount's
	chunks  uint64
}

// newConfig configures a server on the network of the test.
func newConfig(t testing.TB) Config {
	cfg := Default()
	cfg.Disks, cfg.Listen, cfg.Gossip, cfg.HTTP = []string{t.TempDir()}, "127.0.0.1:0", "", ""
	cfg.Network, cfg.Log, cfg.Fault = memnet.Of(t), nil, new(fault.Set)
	return cfg
}

func newCluster(t testing.TB, n int, change ...func(*Config)) *cluster {
	c := &cluster{t: t, cid: lcfs.NewClusterID(), key: pki.NewTicketKey(), session: lcfs.NewSessionID()}
	ca, err := pki.NewCA(c.cid)
	check(t, err)
	for i := range n {
		id, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-"+string(rune('1'+i)), time.Now())
		check(t, err)
		cfg := newConfig(t)
		for _, f := range change {
			f(&cfg)
		}
		check(t, Setup(cfg, id, nil))
		s, err := startServer(cfg, id, nil, nil)
		check(t, err)
		s.keys.Set(c.key.ServerKeys(s.id, time.Now())...)
		close(s.keyed)
		c.servers, c.faults, c.dirs = append(c.servers, s), append(c.faults, cfg.Fault), append(c.dirs, cfg.Disks[0])
		c.gates = append(c.gates, newGate(t, s.Addr()))
	}
	for _, s := range c.servers {
		s.peers.SetServers(c.serverList(lcfs.RoleChunkserver))
	}
	c.data = client.NewData(client.Config{CID: c.cid, Network: memnet.Of(t)})
	c.data.SetServers(c.serverList(lcfs.RoleClient))
	t.Cleanup(func() {
		c.data.Close()
		for i, s := range c.servers {
			c.gates[i].kill()
			s.close()
		}
	})
	return c
}

func (c *cluster) serverKey(id lcfs.ServerID) pki.ServerKey {
	return c.key.Server(id, pki.Hour(time.Now()))
}

func (c *cluster) serverList(role lcfs.Role) *wire.Servers {
	l := &wire.Servers{}
	for i, s := range c.servers {
		t := pki.Ticket{Server: s.id, Role: role, Expiry: time.Now().Add(time.Hour).UnixMilli()}
		if role == lcfs.RoleClient {
			t.Session = c.session
		}
		ticket, secret := c.serverKey(s.id).Ticket(t)
		addr := s.Addr()
		if len(c.gates) > 0 {
			addr = c.gates[i].addr()
		}
		l.Servers = append(l.Servers, &wire.Server{Id: string(s.id), Addr: addr, Ticket: ticket, Secret: secret[:]})
	}
	return l
}

func (c *cluster) capability(h seal.Header, id lcfs.ServerID) pki.Capability {
	return pki.Capability{
		Server: id, Session: c.session, Header: pki.ChunkHeader(h.Append(nil)), Epoch: 7,
		Ops: pki.OpRead | pki.OpAppend | pki.OpSync | pki.OpCopy, MaxLen: lcfs.MaxChunkSize,
		Expiry: time.Now().Add(time.Hour).UnixMilli(),
	}
}

// openChunk returns the master's answer to OpenChunk, with a replica on each server.
func (c *cluster) openChunk() *wire.ChunkRow {
	c.chunks++
	h := seal.Header{Chunk: lcfs.ChunkID(c.chunks), Suite: 1, Salt: lcfs.NewSalt()}
	row := &wire.ChunkRow{Id: uint64(h.Chunk), Header: h.Append(nil), State: uint32(meta.ChunkOpen)}
	for _, s := range c.servers {
		capability, key := c.serverKey(s.id).Capability(c.capability(h, s.id))
		row.Replicas = append(row.Replicas, &wire.Replica{Server: string(s.id), Epoch: 7,
			State:      uint32(meta.ReplicaWriting),
			Capability: capability, ReceiptKey: key[:]})
	}
	return row
}

// renewSession begins another session: the mount gets new tickets, and row new capabilities.
func (c *cluster) renewSession(row *wire.ChunkRow) {
	c.session = lcfs.NewSessionID()
	c.data.SetServers(c.serverList(lcfs.RoleClient))
	h, err := seal.ParseHeader(row.Header)
	check(c.t, err)
	for _, r := range row.Replicas {
		id := lcfs.ServerID(r.Server)
		r.Capability, _ = c.serverKey(id).Capability(c.capability(h, id))
	}
}

// written is a chunk with its whole content.
type written struct {
	row   *wire.ChunkRow
	bytes []byte
	chain *client.Chain
}

func (w *written) root(n int) lcfs.Hash {
	t := merkle.NewTree(merkle.BLAKE3)
	t.Write(w.bytes[:n])
	return t.Root()
}

func (c *cluster) openForWriting() *written {
	row := c.openChunk()
	chain, err := c.data.Open(c.t.Context(), row)
	check(c.t, err)
	return &written{row: row, bytes: append([]byte(nil), row.Header...), chain: chain}
}

func (w *written) append(n int) error {
	p := randomBytes(n)
	off := len(w.bytes)
	w.bytes = append(w.bytes, p...)
	err := w.chain.AppendHashed(uint32(off), p, w.root(len(w.bytes)))
	clear(p) // which is ours again
	return err
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	r := rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)})
	_, _ = r.Read(b)
	return b
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// gate passes bytes between clients and one server, until it is stopped (as by SIGSTOP) or killed.
type gate struct {
	to string
	l  net.Listener

	mu      sync.Mutex
	cond    *sync.Cond
	stopped bool
	conns   []net.Conn
	change  func([]byte) // what passes, in both directions; nil: nothing
}

func newGate(t testing.TB, to string) *gate {
	network := memnet.Of(t)
	l, err := network.Listen("127.0.0.1:0")
	check(t, err)
	g := &gate{to: to, l: l}
	g.cond = sync.NewCond(&g.mu)
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := network.Dial(context.Background(), g.to)
			if err != nil {
				in.Close()
				continue
			}
			g.mu.Lock()
			g.conns = append(g.conns, in, out)
			g.mu.Unlock()
			go g.forward(in, out)
			go g.forward(out, in)
		}
	}()
	return g
}

func (g *gate) addr() string { return g.l.Addr().String() }

func (g *gate) forward(to, from net.Conn) {
	defer to.Close()
	defer from.Close()
	_, _ = io.Copy(writerFunc(func(b []byte) (int, error) {
		g.mu.Lock()
		for g.stopped {
			g.cond.Wait()
		}
		if g.change != nil {
			g.change(b)
		}
		g.mu.Unlock()
		return to.Write(b)
	}), readerOnly{from})
}

type readerOnly struct{ io.Reader }
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func (g *gate) setStopped(stopped bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopped = stopped
	g.cond.Broadcast()
}

// tamper has f change what passes from now on.
func (g *gate) tamper(f func([]byte)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.change = f
}

// kill closes everything, also for the future.
func (g *gate) kill() {
	g.l.Close()
	g.cutConnections()
	g.setStopped(false)
}

// cutConnections closes the connections there are.
func (g *gate) cutConnections() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.conns {
		c.Close()
	}
	g.conns = nil
}

// bypassGates takes the gates out of the way.
func (c *cluster) bypassGates() {
	for _, role := range []lcfs.Role{lcfs.RoleClient, lcfs.RoleChunkserver} {
		l := c.serverList(role)
		for i, s := range c.servers {
			l.Servers[i].Addr = s.Addr()
		}
		if role == lcfs.RoleClient {
			c.data.SetServers(l)
			continue
		}
		for _, s := range c.servers {
			s.peers.SetServers(l)
		}
	}
}

// saltOf returns the salt in a chunk's header.
func saltOf(header []byte) []byte {
	h, err := seal.ParseHeader(header)
	if err != nil {
		panic(err)
	}
	return h.Salt[:]
}
