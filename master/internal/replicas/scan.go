package replicas

import (
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// chunkScan goes through the chunks that may need work, a page at a time. It uses the state's lists
// of such chunks, or all chunks while the state has no such lists yet. A chunk may be in several
// lists.
type chunkScan struct {
	lists []chunkList
	after lcfs.ChunkID // the position in the first list
}

// chunkList yields chunks in the order of their ids.
type chunkList struct {
	why  listReason
	page func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk
}

// listReason says why a chunk is in a list.
type listReason uint8

const (
	anyReason listReason = iota // the list has every chunk
	byNumber                    // the chunk's margin is lower or higher than wanted
	byState                     // a replica is COPYING or STALE
	byServer                    // a replica is on the server that is being drained
	byDead                      // the chunk has much garbage
	byAge                       // the chunk is among the newest
	byCode                      // the chunk has shards
)

func listOfAllChunks() chunkList {
	return chunkList{anyReason, func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk {
		return v.Chunks(after, limit)
	}}
}

func listOfClass(why listReason, k state.Class) chunkList {
	return chunkList{why, func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk {
		return v.ChunksInClass(k, after, limit)
	}}
}

// listOfNewestChunks has the chunks in which recent snapshots may hide garbage from the classes.
func listOfNewestChunks(v *state.View) chunkList {
	const newest = 8192 // half a TiB
	first := v.ChunkIDBefore(newest)
	return chunkList{byAge, func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk {
		return v.Chunks(max(after, first), limit)
	}}
}

// isOver reports whether the scan has ended, or has not begun.
func (t *chunkScan) isOver() bool { return len(t.lists) == 0 }

// nextPage returns up to limit further chunks, and the reason of their list. An empty page means
// that the scan is over.
func (t *chunkScan) nextPage(v *state.View, limit int) (page []state.Chunk, why listReason) {
	for len(t.lists) > 0 && len(page) == 0 {
		why = t.lists[0].why
		if page = t.lists[0].page(v, t.after, limit); len(page) < limit {
			t.lists, t.after = t.lists[1:], 0
		} else {
			t.after = page[len(page)-1].ID
		}
	}
	return page, why
}

// beginScan begins a scan for repair. It yields the chunks with too few or too many replicas, those
// with the fewest first; then the chunks with COPYING or STALE replicas; and last the chunks on the
// server that is being drained.
func (r *repairer) beginScan(v *state.View, rules []state.Rule) chunkScan {
	if !v.HeldRangesKnown() {
		return chunkScan{lists: []chunkList{listOfAllChunks()}}
	}
	var lists []chunkList
	for n := range lcfs.MaxReplicas + 1 {
		for _, rule := range rules {
			if r.isWrongReplicaCount(rule, n) {
				lists = append(lists, listOfClass(byNumber, state.LevelClass(rule, n)))
			}
		}
	}
	lists = append(lists, listOfClass(byState, state.ClassUneven))
	if id := r.leaving; id != "" {
		lists = append(lists, chunkList{byServer, func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk {
			return v.ChunksOn(id, after, limit)
		}})
	}
	return chunkScan{lists: lists}
}

// isWrongReplicaCount reports whether so many replicas are too few or too many for a chunk with
// this rule.
func (r *repairer) isWrongReplicaCount(rule state.Rule, live int) bool {
	cl := r.With(rule)
	return live < cl.Wanted || live > cl.Replicas
}

// wasInEarlierList reports whether a chunk was in an earlier list of the scan.
func (r *repairer) wasInEarlierList(c *state.Chunk, why listReason) bool {
	if why != byState && why != byServer {
		return false
	}
	live := 1 + c.Margin(func(p *state.Replica) bool { return p.Has() && r.alive[p.Server] })
	odd := slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		return p.State == state.ReplicaCopying || p.State == state.ReplicaStale
	})
	return r.isWrongReplicaCount(c.Rule(), live) || why == byServer && odd
}

// newGarbageScan begins a scan of the chunks with much garbage.
func newGarbageScan(v *state.View, tight bool) chunkScan {
	if !v.HeldRangesKnown() {
		return chunkScan{lists: []chunkList{listOfAllChunks()}}
	}
	lists := []chunkList{listOfClass(byDead, state.ClassHalfDead)}
	if tight {
		lists = append(lists, listOfClass(byDead, state.ClassPartlyDead))
	}
	return chunkScan{lists: lists}
}
