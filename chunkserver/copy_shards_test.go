package chunkserver

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/client"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// codedChunk plays the leader for chunk 1. At first, server 0 has a whole replica.
type codedChunk struct {
	*cluster
	*written
	code     erasure.Code
	wireCode *wire.Code
	entries  []*wire.Replica // by server
	epoch    uint64
}

func newCodedChunk(t *testing.T, servers int, code erasure.Code, length int) *codedChunk {
	c := &codedChunk{cluster: newCluster(t, servers), code: code, epoch: 7}
	row := c.openChunk()
	c.entries, row.Replicas = row.Replicas, row.Replicas[:1]
	chain, err := c.data.Open(t.Context(), row)
	check(t, err)
	c.written = &written{row: row, bytes: bytes.Clone(row.Header), chain: chain}
	for len(c.bytes) < length {
		check(t, c.append(min(length-len(c.bytes), 1<<20-len(c.bytes)/1000)))
	}
	_, err = chain.Sync(t.Context(), uint32(length), c.root(length))
	check(t, err)
	check(t, c.servers[0].store.Finalize(store.Final{Chunk: 1, Salt: lcfs.Salt(saltOf(row.Header)), Epoch: 7,
		Length: uint32(length), Root: c.root(length)}))
	roots, err := c.data.ParityRoots(t.Context(), c.source(0), code)
	check(t, err)
	c.wireCode = &wire.Code{Data: uint32(code.Data), Parity: uint32(code.Parity)}
	for _, root := range roots {
		c.wireCode.Roots = append(c.wireCode.Roots, root[:])
	}
	for _, e := range c.entries {
		e.State = uint32(meta.ReplicaGood)
	}
	return c
}

func (c *codedChunk) source(server int) client.Replica {
	return sourceOf(&wire.Copy{Chunk: 1, Header: c.row.Header}, c.entries[server])
}

// newOrder returns an order with a new epoch.
func (c *codedChunk) newOrder(s erasure.Shard, from ...int) *wire.Copy {
	c.epoch++
	root := c.root(len(c.bytes))
	o := &wire.Copy{Chunk: 1, Header: c.row.Header, Epoch: c.epoch, Length: uint32(len(c.bytes)), Root: root[:],
		Code: c.wireCode, Shard: uint32(s)}
	for _, i := range from {
		o.Sources = append(o.Sources, c.entries[i])
	}
	return o
}

// makeReplica has a server make a replica, and returns the bytes that the other servers have sent.
func (c *codedChunk) makeReplica(server int, s erasure.Shard, from ...int) (sent int64) {
	c.t.Helper()
	for _, other := range c.servers {
		other.counts.read.Store(0)
	}
	check(c.t, c.servers[server].copyChunk(c.t.Context(), c.newOrder(s, from...)))
	c.entries[server].Shard, c.entries[server].Epoch = uint32(s), c.epoch
	c.checkHoldsShard(server, s)
	for _, other := range c.servers {
		sent += other.counts.read.Load()
	}
	return sent
}

// spreadShards gives shard i to server i.
func (c *codedChunk) spreadShards() {
	for s := range c.code.Shards() {
		c.makeReplica(int(s+1), s+1, 0)
	}
}

func (c *codedChunk) bytesOf(s erasure.Shard) []byte {
	off, n := c.code.Range(uint32(len(c.bytes)), s)
	if !c.code.IsParity(s) {
		return c.bytes[off : off+n]
	}
	b := make([]byte, n)
	c.code.Encode(s, b, slices.Collect(slices.Chunk(c.bytes, int(n))))
	return b
}

func (c *codedChunk) filePath(server int, ext string) string {
	return filepath.Join(c.dirs[server], "chunks", "01", "0000000000000001"+ext)
}

func (c *codedChunk) checkHoldsShard(server int, s erasure.Shard) {
	c.t.Helper()
	ext := ".shard"
	if s == erasure.Whole {
		ext = ".chunk"
	}
	files, _ := filepath.Glob(c.filePath(server, "*"))
	if b, err := os.ReadFile(c.filePath(server, ext)); !bytes.Equal(b, c.bytesOf(s)) || len(files) != 2 {
		c.t.Fatalf("server %d lacks shard %d: %q, %v", server, s, files, err)
	}
}

func (c *codedChunk) flipByte(server, at int) {
	b, err := os.ReadFile(c.filePath(server, ".shard"))
	check(c.t, err)
	b[at] ^= 1
	check(c.t, os.WriteFile(c.filePath(server, ".shard"), b, 0o600))
}

func wantKind(t *testing.T, what string, err error, kind lcfs.Kind) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Errorf("%s: got %v, want kind %v", what, err, kind)
	}
}

// TestMakeShards makes each form from a whole replica, and from the fewest other shards.
func TestMakeShards(t *testing.T) {
	for code, length := range map[erasure.Code]int{{Data: 2, Parity: 1}: 2<<20 + 70_000,
		{Data: 3, Parity: 2}: 7 * lcfs.LeafSize, {Data: 4, Parity: 1}: 9*lcfs.LeafSize + 1} {
		t.Run(code.String(), func(t *testing.T) {
			memnet.Run(t, func(t *testing.T) { testMakeShards(t, code, length) })
		})
	}
}

func testMakeShards(t *testing.T, code erasure.Code, length int) {
	spare := int(code.Shards()) + 1
	c := newCodedChunk(t, spare+1, code, length)
	c.spreadShards()
	for s := range code.Shards() + 1 {
		var from []int
		for i := spare - 1; len(from) < int(code.Data); i-- {
			if i != int(s) {
				from = append(from, i)
			}
		}
		c.makeReplica(spare, s, from...)
		check(t, c.servers[spare].store.Erase(1, lcfs.Salt(saltOf(c.row.Header)), lcfs.Epoch(c.epoch)))
		wantKind(t, "too few shards", c.servers[spare].copyChunk(t.Context(), c.newOrder(s, from[1:]...)),
			lcfs.Corrupt)
	}
	last := code.Shards()
	if sent := c.makeReplica(spare, last, 0, 1, 2, int(last)); sent != int64(len(c.bytesOf(last))) {
		t.Errorf("moving parity has sent %d bytes", sent)
	}
	if sent := c.makeReplica(0, last, 1, 2); sent != 0 {
		t.Errorf("a whole replica has become parity with %d bytes from others", sent)
	}
}

var twoAndOne = erasure.Code{Data: 2, Parity: 1}

// TestMendShards: all three shards are damaged, in different leaves.
func TestMendShards(t *testing.T) { memnet.Run(t, testMendShards) }

func testMendShards(t *testing.T) {
	c := newCodedChunk(t, 5, twoAndOne, 8*lcfs.LeafSize)
	c.spreadShards()
	for i := 1; i <= 3; i++ {
		c.flipByte(i, i*lcfs.LeafSize)
	}
	c.makeReplica(4, 3, 1, 2, 3)
	if len(c.servers[3].store.ToCheck()) == 0 {
		t.Fatal("the source of wrong parity checks nothing")
	}
	for s, from := range [][]int{{2, 3}, {1, 3}, {1, 2}} {
		if sent := c.makeReplica(s+1, erasure.Shard(s+1), from...); sent != 2*lcfs.LeafSize {
			t.Errorf("one leaf of shard %d is mended with %d bytes", s+1, sent)
		}
		check(t, os.Remove(c.filePath(s+1, ".shardleaves")))
		if sent := c.makeReplica(s+1, erasure.Shard(s+1), from...); sent != 0 {
			t.Errorf("the leaves of shard %d are mended with %d bytes", s+1, sent)
		}
	}
}

func TestGrow(t *testing.T) { memnet.Run(t, testGrow) }

func testGrow(t *testing.T) {
	c := newCodedChunk(t, 4, twoAndOne, 5*lcfs.LeafSize-1)
	c.spreadShards()
	for server, other := range map[int]int{1: 2, 3: 2} {
		first, grow := c.newOrder(erasure.Shard(server), 0), c.newOrder(erasure.Whole)
		first.Epoch, grow.Epoch, grow.Grow = c.entries[server].Epoch, c.entries[server].Epoch, true
		carryOut := func(o *wire.Copy) error {
			r, err := c.servers[server].executeOrder(t.Context(), &wire.Order{Body: &wire.Order_Copy{Copy: o}})
			if f := r.GetFinalized(); f.Grown != o.Grow || f.Epoch != o.Epoch {
				t.Errorf("the report is %v", f)
			}
			return err
		}
		if carryOut(grow) == nil {
			t.Error("a shard has grown without sources")
		}
		check(t, carryOut(first))
		c.checkHoldsShard(server, erasure.Shard(server))
		grow.Sources = c.entries[other : other+1]
		for _, o := range []*wire.Copy{grow, grow, first} {
			check(t, carryOut(o))
			c.checkHoldsShard(server, erasure.Whole)
		}
		first.Epoch--
		wantKind(t, "an older order", carryOut(first), lcfs.Exist)
		check(t, c.servers[server].store.Erase(1, lcfs.Salt(saltOf(c.row.Header)), lcfs.Epoch(grow.Epoch)))
		wantKind(t, "grow what is erased", carryOut(grow), lcfs.NotFound)
	}
}

func TestBadShardOrders(t *testing.T) { memnet.Run(t, testBadShardOrders) }

func testBadShardOrders(t *testing.T) {
	c := newCodedChunk(t, 1, twoAndOne, 3*lcfs.LeafSize)
	roots := c.wireCode.Roots
	for i, k := range []struct {
		code  *wire.Code
		shard uint32
		kind  lcfs.Kind
	}{
		{nil, 1, lcfs.Invalid}, {c.wireCode, 4, lcfs.Invalid}, {c.wireCode, 257, lcfs.Invalid},
		{&wire.Code{Data: 3, Parity: 1, Roots: roots}, 1, lcfs.Invalid},
		{&wire.Code{Data: 2, Parity: 2, Roots: roots}, 1, lcfs.Invalid},
		{&wire.Code{Data: 2, Parity: 1, Roots: [][]byte{{1}}}, 3, lcfs.Invalid},
		{&wire.Code{Data: 2, Parity: 1, Roots: [][]byte{make([]byte, 32)}}, 3, lcfs.Corrupt},
	} {
		o := c.newOrder(0)
		o.Code, o.Shard = k.code, k.shard
		wantKind(t, fmt.Sprint("order ", i), c.servers[0].copyChunk(t.Context(), o), k.kind)
		c.checkHoldsShard(0, erasure.Whole)
	}
}

func TestReadShards(t *testing.T) { memnet.Run(t, testReadShards) }

func testReadShards(t *testing.T) {
	c := newCodedChunk(t, 4, twoAndOne, 6*lcfs.LeafSize-5)
	c.spreadShards()
	ctx, parity := t.Context(), erasure.Form{Code: twoAndOne, Shard: 3}
	const span = 3 * lcfs.LeafSize
	for _, n := range []int{100, 2 * sendFileFrom} {
		b := make([]byte, n)
		for server, off := range map[int]int{1: span - n, 2: span + 7} {
			if err := c.data.ReadReplica(ctx, c.source(server), uint32(off), b); !bytes.Equal(b, c.bytes[off:][:n]) {
				t.Errorf("%d bytes from shard %d: %v", n, server, err)
			}
		}
		if err := c.data.ReadParity(ctx, c.source(3), parity, 9, b); !bytes.Equal(b, c.bytesOf(3)[9:][:n]) {
			t.Errorf("%d bytes of parity: %v", n, err)
		}
		for server := 1; server <= 3; server++ {
			wantKind(t, "across the border", c.data.ReadReplica(ctx, c.source(server), span-1, b), lcfs.Corrupt)
			wantKind(t, "as parity", c.data.ReadParity(ctx, c.source(server-1), parity, 0, b), lcfs.Corrupt)
		}
		wantKind(t, "parity as data", c.data.ReadReplica(ctx, c.source(3), 0, b), lcfs.Corrupt)
		wantKind(t, "behind the end", c.data.ReadParity(ctx, c.source(3), parity, span-1, b), lcfs.RangeInvalid)
	}
	for server := 1; server <= 3; server++ {
		s, form := c.servers[server], erasure.Form{Code: twoAndOne, Shard: erasure.Shard(server)}
		for asker, form := range map[*client.Data]erasure.Form{c.data: {}, c.servers[0].peers: form} {
			for which := range uint32(3) {
				d, err := asker.DescribeReplica(ctx, c.source(server), which)
				if d.Form != form || int(d.Length) != len(c.bytes) ||
					merkle.RootOf(merkle.BLAKE3, d.Leaves) != c.root(len(c.bytes)) {
					t.Errorf("shard %d, leaves %d: %v of %d bytes, %v", server, which, d.Form, d.Length, err)
				}
			}
		}
		if len(s.store.ToCheck()) > 0 || s.store.Usage().Damaged > 0 {
			t.Errorf("shard %d doubts itself", server)
		}
		held := describeReplica(s.store.All()[0])
		if held.Shard != uint32(server) || !proto.Equal(held.Code, c.wireCode) || int(held.Length) != len(c.bytes) {
			t.Errorf("the inventory has %v", held)
		}
	}
	for server, ask := range map[int]func(client.Replica) error{
		0: func(r client.Replica) error { _, err := c.data.ParityRoots(ctx, r, twoAndOne); return err },
		3: func(r client.Replica) error { return c.data.ReadParity(ctx, r, parity, 0, make([]byte, 1)) },
	} {
		r := c.source(server)
		r.Capability = c.entries[1].Capability
		wantKind(t, "the capability of another server", ask(r), lcfs.Unauthenticated)
	}
}
