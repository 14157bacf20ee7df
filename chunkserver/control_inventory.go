package chunkserver

import (
	"context"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	inventoryPage = 1000  // replicas in a report
	rangesPage    = 10000 // ranges in a report
)

// reportReplicas reports this server's replicas to a new leader: as sums over ranges of chunk ids
// if the leader has its sums, and otherwise one by one. It offers those in quarantine first,
// and goes on with that until ctx ends.
func (c *controlStream) reportReplicas(ctx context.Context, a *wire.Attached) {
	told := &offers{chunks: map[lcfs.ChunkID]bool{}}
	c.offerQuarantine(ctx, told)
	if a.Ranges {
		c.reportRangeSums(ctx)
	} else {
		c.reportInventory(ctx, nil)
	}
	c.keepOffering(ctx, told)
}

// reportRangeSums reports, for each range, the number of replicas and a checksum over the finalized
// ones. The leader then requests the inventory of the ranges that differ from its state.
func (c *controlStream) reportRangeSums(ctx context.Context) {
	type held struct {
		replicas uint32
		sum      uint64
	}
	ranges := map[uint64]held{}
	for _, r := range c.s.store.All() {
		if ctx.Err() != nil {
			return
		}
		h := ranges[meta.RangeOf(r.ID)]
		h.replicas++
		if state, length, root := r.Status(); state == store.Good {
			h.sum += meta.ShardSum(meta.ReplicaSum(r.ID, r.Epoch, length, root), uint8(r.Part().Shard))
		}
		ranges[meta.RangeOf(r.ID)] = h
	}
	page := &wire.HeldRanges{}
	for id, h := range ranges {
		if len(page.Ranges) == rangesPage {
			c.queueReport(ctx, &wire.Report{Body: &wire.Report_HeldRanges{HeldRanges: page}})
			page = &wire.HeldRanges{}
		}
		page.Ranges = append(page.Ranges, id)
		page.Replicas = append(page.Replicas, h.replicas)
		page.Sums = append(page.Sums, h.sum)
	}
	page.Done = true
	c.queueReport(ctx, &wire.Report{Body: &wire.Report_HeldRanges{HeldRanges: page}})
}

// reportInventory reports every replica in the ranges, or all replicas if ranges is empty.
func (c *controlStream) reportInventory(ctx context.Context, ranges []uint64) {
	wanted := map[uint64]bool{}
	for _, id := range ranges {
		wanted[id] = true
	}
	page := &wire.Inventory{}
	for _, r := range c.s.store.All() {
		if len(wanted) > 0 && !wanted[meta.RangeOf(r.ID)] {
			continue
		}
		if len(page.Replicas) == inventoryPage {
			c.queueReport(ctx, &wire.Report{Body: &wire.Report_Inventory{Inventory: page}})
			page = &wire.Inventory{}
		}
		if ctx.Err() != nil {
			return
		}
		page.Replicas = append(page.Replicas, describeReplica(r))
	}
	page.Done = true
	c.queueReport(ctx, &wire.Report{Body: &wire.Report_Inventory{Inventory: page}})
}

func describeReplica(r *store.Replica) *wire.Held {
	state, length, root := r.Status()
	salt := r.Salt()
	held := &wire.Held{Chunk: uint64(r.ID), Salt: salt[:], Epoch: uint64(r.Epoch), Length: length, State: uint32(state)}
	if state == store.Good {
		held.Root = root[:]
	}
	if p := r.Part(); p.Shard != erasure.Whole {
		held.Shard, held.Code = uint32(p.Shard), &wire.Code{Data: uint32(p.Code.Data), Parity: uint32(p.Code.Parity)}
		for i := range p.Code.Parity {
			held.Code.Roots = append(held.Code.Roots, p.Roots[i][:])
		}
	}
	return held
}
