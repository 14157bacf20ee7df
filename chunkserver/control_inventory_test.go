package chunkserver

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// putReplica gives a store a replica that is finalized, or else one that is being written.
func putReplica(t *testing.T, s *store.Store, id lcfs.ChunkID, epoch lcfs.Epoch, finalized bool) (root lcfs.Hash) {
	t.Helper()
	header := [lcfs.ChunkHeaderSize]byte(seal.Header{Chunk: id, Suite: 1, Salt: lcfs.NewSalt()}.Append(nil))
	leaves := []lcfs.Hash{merkle.LeafHash(merkle.BLAKE3, header[:])}
	root = merkle.RootOf(merkle.BLAKE3, leaves)
	if !finalized {
		_, err := s.Create(header, epoch, merkle.BLAKE3)
		check(t, err)
		return root
	}
	c, err := s.BeginCopy(store.Target{Header: header, Epoch: epoch, Tree: merkle.BLAKE3, Length: lcfs.ChunkHeaderSize,
		Root: root, Leaves: leaves})
	check(t, err)
	check(t, c.Write(0, header[:]))
	check(t, c.Finish())
	return root
}

// putShard gives a store the second shard of a chunk, and returns its part of the range's sum.
func putShard(t *testing.T, s *store.Store, id lcfs.ChunkID) uint64 {
	t.Helper()
	leaves := []lcfs.Hash{{}, merkle.LeafHash(merkle.BLAKE3, []byte{1})}
	target := store.Target{Epoch: 7, Tree: merkle.BLAKE3, Length: lcfs.LeafSize + 1, Leaves: leaves,
		Root: merkle.RootOf(merkle.BLAKE3, leaves), Part: store.Part{Form: erasure.Form{Code: twoAndOne, Shard: 2}}}
	seal.Header{Chunk: id, Suite: 1}.Append(target.Header[:0])
	c, err := s.BeginCopy(target)
	check(t, err)
	check(t, c.Write(0, []byte{1}))
	check(t, c.Finish())
	return meta.ShardSum(meta.ReplicaSum(id, 7, target.Length, target.Root), 2)
}

// TestHeldRanges: a leader that takes ranges gets these, and the replicas of those that it asks
// for.
func TestHeldRanges(t *testing.T) { memnet.Run(t, testHeldRanges) }

func testHeldRanges(t *testing.T) {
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
	stream := m.awaitStream(t)
	stream.attach(t, 1, pki.NewTicketKey())

	s := (<-ready).store
	first := lcfs.ChunkID(1<<48 + 1<<14)
	want := map[uint64]string{}
	for r := range 3 {
		sum := putShard(t, s, first+lcfs.ChunkID(r<<14+3))
		for k := range 3 {
			id, epoch := first+lcfs.ChunkID(r<<14+k), lcfs.Epoch(7+k)
			if root := putReplica(t, s, id, epoch, k > 0); k > 0 {
				sum += meta.ReplicaSum(id, epoch, lcfs.ChunkHeaderSize, root)
			}
		}
		want[meta.RangeOf(first)+uint64(r)] = fmt.Sprint(4, sum)
	}
	close(stream.end)
	stream = m.awaitStream(t)
	stream.nextReport(t)
	check(t, stream.Send(&wire.Order{Term: 2, Incarnation: 1,
		Body: &wire.Order_Attached{Attached: &wire.Attached{Ranges: true}}}))
	held, got := stream.nextReport(t).GetHeldRanges(), map[uint64]string{}
	for k, r := range held.GetRanges() {
		got[r] = fmt.Sprint(held.Replicas[k], held.Sums[k])
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || !held.GetDone() {
		t.Errorf("got %v, want %v", got, want)
	}
	check(t, stream.Send(&wire.Order{Term: 2, Incarnation: 1, Body: &wire.Order_GetInventory{
		GetInventory: &wire.GetInventory{Ranges: []uint64{meta.RangeOf(first) + 1, meta.RangeOf(first) + 2}}}}))
	replicas := stream.nextReport(t).GetInventory().GetReplicas()
	for _, h := range replicas {
		if meta.RangeOf(lcfs.ChunkID(h.Chunk)) == meta.RangeOf(first) {
			t.Errorf("not asked for: %v", h)
		}
	}
	if len(replicas) != 8 {
		t.Errorf("%d replicas", len(replicas))
	}
	cancel()
	check(t, <-ended)
}
