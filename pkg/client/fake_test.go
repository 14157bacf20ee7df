package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const leaf = lcfs.LeafSize

// rig is one chunk on fake chunkservers in memory. It needs a synctest bubble.
type rig struct {
	*Data
	t       *testing.T
	code    erasure.Code
	chunk   []byte
	leaves  []lcfs.Hash
	row     *wire.ChunkRow
	servers []*fake // in the order of the row
	list    []*wire.Server
	refused atomic.Int32

	rate atomic.Int64  // bytes per second of the line that all servers share; 0 = no limit
	line chan struct{} // held while a packet is on the line
}

// fake is a chunkserver with one replica. It also serves as a Local.
type fake struct {
	rig   *rig
	keys  *pki.ServerKeys
	shard erasure.Shard
	bytes []byte // nil: the server has no replica

	down, hangs atomic.Bool
	unreadable  int // an offset in bytes, if not 0

	trip, pause atomic.Int64 // nanoseconds: the round trip, and a pause after each packet

	reads, accused, dials, conns, chains atomic.Int32
}

// newRig returns a chunk whose last data shard lacks almost two leaves, with a server for each
// element of held, or else for each shard.
func newRig(t *testing.T, code erasure.Code, held ...erasure.Shard) *rig {
	k := int(code.Data)
	r := &rig{t: t, code: code, chunk: make([]byte, (k*max(k, 3)-2)*leaf+1000)}
	r.line = make(chan struct{}, 1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.chunk)
	tree := merkle.NewTree(merkle.BLAKE3)
	_, _ = tree.Write(r.chunk)
	root, h := tree.Root(), seal.Header{Chunk: 7, Suite: seal.SuiteAES256GCM, Salt: lcfs.NewSalt()}
	r.leaves = tree.Leaves()
	r.row = &wire.ChunkRow{Id: 7, Header: h.Append(nil), Length: uint32(len(r.chunk)), Root: root[:],
		Code: &wire.Code{Data: uint32(code.Data), Parity: uint32(code.Parity)}}
	r.Data = NewData(Config{Network: Network{Dialer: r.dial}, Refused: func(lcfs.ChunkID) { r.refused.Add(1) }})
	t.Cleanup(func() {
		r.Close()
		time.Sleep(time.Minute) // the servers' pauses end
	})
	for s := erasure.Shard(1); len(held) == 0 && s <= code.Shards(); s++ {
		r.addServer(s)
	}
	for _, s := range held {
		r.addServer(s)
	}
	return r
}

// addServer adds a server with a good replica.
func (r *rig) addServer(s erasure.Shard) *fake {
	id := lcfs.ServerID(fmt.Sprint("cs-", len(r.servers)))
	key := pki.NewTicketKey().Server(id, pki.Hour(time.Now()))
	f := r.newReplica(s)
	f.keys = pki.NewServerKeys(id)
	f.keys.Set(key)
	ticket, secret := key.Ticket(pki.Ticket{Server: id, Role: lcfs.RoleClient,
		Expiry: time.Now().Add(time.Hour).UnixMilli()})
	r.servers = append(r.servers, f)
	r.list = append(r.list, &wire.Server{Id: string(id), Addr: string(id), Ticket: ticket, Secret: secret[:]})
	r.row.Replicas = append(r.row.Replicas, &wire.Replica{Server: string(id), State: uint32(meta.ReplicaGood),
		Shard: uint32(s)})
	r.SetServers(&wire.Servers{Servers: r.list})
	return f
}

// newReplica returns a replica without a server.
func (r *rig) newReplica(s erasure.Shard) *fake {
	f := &fake{rig: r}
	f.replaceReplica(s)
	return f
}

// unlistServer takes a server out of the masters' list.
func (r *rig) unlistServer(i int) {
	r.SetServers(&wire.Servers{Servers: append(r.list[:i:i], r.list[i+1:]...)})
}

// replaceReplica replaces the replica, and leaves the row as it is.
func (f *fake) replaceReplica(s erasure.Shard) {
	code, chunk := f.rig.code, f.rig.chunk
	part := func(s erasure.Shard) []byte {
		off, n := code.Range(uint32(len(chunk)), s)
		return chunk[off : off+n]
	}
	f.shard, f.bytes = s, bytes.Clone(part(s))
	if code.IsParity(s) {
		var data [][]byte
		for d := range erasure.Shard(code.Data) {
			data = append(data, part(d+1))
		}
		code.Encode(s, f.bytes, data)
	}
}

// flipBitInLeaf changes a bit in one of the replica's own leaves.
func (f *fake) flipBitInLeaf(i int) { f.bytes[i*leaf+9] ^= 4 }

func (r *rig) dial(_ context.Context, addr string) (net.Conn, error) {
	var i int
	if _, err := fmt.Sscanf(addr, "cs-%d", &i); err != nil || r.servers[i].down.Load() {
		return nil, syscall.ECONNREFUSED
	}
	f := r.servers[i]
	f.dials.Add(1)
	time.Sleep(time.Duration(f.trip.Load()))
	near, far := net.Pipe()
	go f.serve(serverEnd{pipeEnd{far}, f})
	return pipeEnd{near}, nil
}

// serve answers in order, each request a round trip after it was sent.
func (f *fake) serve(conn net.Conn) {
	defer conn.Close()
	f.conns.Add(1)
	defer f.conns.Add(-1)
	time.Sleep(time.Duration(f.trip.Load()))
	c, err := wire.AcceptData(conn, lcfs.ClusterID{}, f.keys, time.Now())
	answers := make(chan func(), maxQueued)
	defer close(answers)
	go func() {
		for send := range answers {
			send()
		}
	}()
	for err == nil {
		var q wire.Frame
		if q, err = c.ReadFrame(0); err != nil || c.ReadPayload(make([]byte, q.Length), 0) != nil || f.down.Load() {
			return
		}
		if q.Op == wire.OpOpen {
			f.chains.Add(1)
		} else if q.Op != wire.OpLeaves && q.Count > 0 {
			f.reads.Add(1)
		}
		if due := time.Now().Add(time.Duration(f.trip.Load())); !f.hangs.Load() {
			answers <- func() {
				time.Sleep(time.Until(due))
				_ = c.WriteFrame(f.answer(q))
			}
		}
	}
}

func (f *fake) answer(q wire.Frame) (wire.Frame, []byte) {
	a, b := wire.Frame{Op: wire.OpData, ID: q.ID}, make([]byte, q.Count)
	var err error
	switch {
	case f.bytes == nil:
		err = lcfs.NotFound
	case q.Op == wire.OpRead:
		err = f.ReadAt(b, q.Offset)
	case q.Op == wire.OpReadParity:
		err = f.ReadParity(q.Form, b, q.Offset)
	default:
		if q.Count == wire.LeavesAnew {
			f.accused.Add(1)
		}
		a.Op, a.Offset, b = wire.OpReply, uint32(len(f.rig.chunk)), []byte{byte(merkle.BLAKE3)}
		for _, h := range f.rig.leaves {
			b = append(b, h[:]...)
		}
	}
	if err != nil {
		return wire.Frame{Op: wire.OpReply, ID: q.ID, Kind: lcfs.KindOf(err)}, wire.AppendFailure(nil, err, "cs")
	}
	return a, b
}

func (f *fake) ReadAt(p []byte, off uint32) error {
	start, _ := f.rig.code.Range(uint32(len(f.rig.chunk)), f.shard)
	return f.read(p, int(off)-int(start), !f.rig.code.IsParity(f.shard))
}

func (f *fake) ReadParity(form erasure.Form, p []byte, off uint32) error {
	return f.read(p, int(off), form == erasure.Form{Code: f.rig.code, Shard: f.shard})
}

func (f *fake) read(p []byte, off int, has bool) error {
	switch {
	case !has || off < 0 || off+len(p) > len(f.bytes):
		return lcfs.Corrupt
	case f.unreadable > 0 && off <= f.unreadable && f.unreadable < off+len(p):
		return lcfs.IO
	}
	copy(p, f.bytes[off:])
	return nil
}

// read reads as a mount does. Like the opening of blocks, its check changes the bytes.
func (r *rig) read(off, n int) error {
	return r.Read(r.t.Context(), r.row, uint32(off), make([]byte, n), func(b []byte) error {
		defer clear(b)
		if !bytes.Equal(b, r.chunk[off:off+n]) {
			return errors.New("the blocks do not open")
		}
		return nil
	})
}

// readAll reads the chunk but for its first and last byte, and returns how long that took.
func (r *rig) readAll() time.Duration {
	r.t.Helper()
	start := time.Now()
	if err := r.read(1, len(r.chunk)-2); err != nil {
		r.t.Fatal(err)
	}
	return time.Since(start)
}

// copyAll reads the chunk as a chunkserver does, in runs of four leaves.
func (r *rig) copyAll(local Local) (bad string, err error) {
	r.t.Helper()
	reader, got := r.NewLeafReader(r.row, merkle.BLAKE3, r.leaves, local), make([]byte, len(r.chunk))
	for i := 0; i < len(r.leaves) && err == nil; i += 4 {
		err = reader.Read(r.t.Context(), i, got[i*leaf:min((i+4)*leaf, len(got))])
	}
	if err == nil && !bytes.Equal(got, r.chunk) {
		r.t.Fatal("the reader has returned wrong bytes")
	}
	named := make([]int32, len(r.servers))
	for _, b := range reader.Bad() {
		named[b.Server[3]-'0']++
	}
	return fmt.Sprint(named), err
}

// takeReadCounts returns and resets the number of reads that each server has got.
func (r *rig) takeReadCounts() string {
	return r.count(func(f *fake) *atomic.Int32 { return &f.reads })
}

// takeCheckCounts returns and resets how often each server was asked to check its replica.
func (r *rig) takeCheckCounts() string {
	return r.count(func(f *fake) *atomic.Int32 { return &f.accused })
}

func (r *rig) count(of func(*fake) *atomic.Int32) string {
	synctest.Wait()
	var counts []int32
	for _, f := range r.servers {
		counts = append(counts, of(f).Swap(0))
	}
	return fmt.Sprint(counts)
}

func (r *rig) want(what string, got, want any) {
	r.t.Helper()
	if got != want {
		r.t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// inBubble runs a subtest in virtual time.
func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// pipeEnd skips empty writes, which would wait for a reader.
type pipeEnd struct{ net.Conn }

func (c pipeEnd) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	return c.Conn.Write(b)
}

// serverEnd sends payloads over the rig's line.
type serverEnd struct {
	net.Conn
	f *fake
}

func (c serverEnd) Write(b []byte) (n int, err error) {
	const packet = 8 << 10
	r := c.f.rig
	if r.rate.Load() == 0 || len(b) < packet {
		return c.Conn.Write(b)
	}
	for k := 0; n < len(b) && err == nil; n += k {
		k = min(packet, len(b)-n)
		r.line <- struct{}{}
		time.Sleep(time.Duration(k) * time.Second / time.Duration(r.rate.Load()))
		<-r.line
		k, err = c.Conn.Write(b[n : n+k])
		time.Sleep(time.Duration(c.f.pause.Load()))
	}
	return n, err
}
