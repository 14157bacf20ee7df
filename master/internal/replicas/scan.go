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
	lists []list
	after lcfs.ChunkID // the position in the first list
}

// list yields chunks in the order of their ids.
type list struct {
	why  reason
	page func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk
}

// reason says why a chunk is in a list.
type reason uint8

const (
	anyReason reason = iota // the list has every chunk
	byNumber                // the chunk's margin is lower or higher than wanted
	byState                 // a replica is COPYING or STALE
	byServer                // a replica is on the server that is being drained
	byDead                  // the chunk has much garbage
	byCode                  // the chunk has shards
)

func everyChunk() list {
	return list{anyReason, func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk {
		return v.Chunks(after, limit)
	}}
}

func class(why reason, k state.Class) list {
	return list{why, func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk {
		return v.ChunksInClass(k, after, limit)
	}}
}

// over reports whether the scan has ended, or has not begun.
func (t *chunkScan) over() bool { return len(t.lists) == 0 }

// next returns up to limit further chunks, and the reason of their list. An empty page means that
// the scan is over.
func (t *chunkScan) next(v *state.View, limit int) (page []state.Chunk, why reason) {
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

// wanting begins a scan for repair. It yields the chunks with too few or too many replicas, those
// with the fewest first; then the chunks with COPYING or STALE replicas; and last the chunks on the
// server that is being drained.
func (r *repair) wanting(v *state.View, rules []state.Rule) chunkScan {
	if !v.HeldRangesKnown() {
		return chunkScan{lists: []list{everyChunk()}}
	}
	var lists []list
	for n := range lcfs.MaxReplicas + 1 {
		for _, rule := range rules {
			if r.uneven(rule, n) {
				lists = append(lists, class(byNumber, state.LevelClass(rule, n)))
			}
		}
	}
	lists = append(lists, class(byState, state.ClassUneven))
	if id := r.leaving; id != "" {
		lists = append(lists, list{byServer, func(v *state.View, after lcfs.ChunkID, limit int) []state.Chunk {
			return v.ChunksOn(id, after, limit)
		}})
	}
	return chunkScan{lists: lists}
}

// uneven reports whether so many replicas are too few or too many for a chunk with this rule.
func (r *repair) uneven(rule state.Rule, live int) bool {
	cl := r.With(rule)
	return live < cl.Wanted || live > cl.Replicas
}

// again reports whether a chunk was in an earlier list of the scan.
func (r *repair) again(c *state.Chunk, why reason) bool {
	if why != byState && why != byServer {
		return false
	}
	live := 1 + c.Margin(func(p *state.Replica) bool { return p.Has() && r.alive[p.Server] })
	odd := slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		return p.State == state.ReplicaCopying || p.State == state.ReplicaStale
	})
	return r.uneven(c.Rule(), live) || why == byServer && odd
}

// withDead begins a scan of the chunks with much garbage.
func withDead(v *state.View, tight bool) chunkScan {
	if !v.HeldRangesKnown() {
		return chunkScan{lists: []list{everyChunk()}}
	}
	lists := []list{class(byDead, state.ClassHalfDead)}
	if tight {
		lists = append(lists, class(byDead, state.ClassPartlyDead))
	}
	return chunkScan{lists: lists}
}
