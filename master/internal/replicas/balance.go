package replicas

import (
	"slices"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

const (
	balanceEvery = time.Second
	usageAfter   = 2 * time.Second // chunkservers report their new usage within this time
	moveLife     = 30 * time.Minute
	maxLeaving   = 16 * term.PageSize // most pending erase orders of a server that are counted
)

// paces limits how many moves to one server may begin per period. gentle allows up to 64 MiB/s, as
// programs come first; fast allows as much as the disks and the network can do.
var paces = map[string]struct {
	moves int
	per   time.Duration
}{"gentle": {2, 2 * time.Second}, "fast": {maxCopies, 0}}

// Balance describes the progress of rebalancing.
type Balance struct {
	Setting  string          // of clustersetting.Balance
	Moving   int             // chunks that are being copied
	From, To []lcfs.ServerID // the source and target servers of the moves
	Left     int64           // estimated bytes still to move, even if rebalancing is off
}

// balancer rebalances the chunkservers, for example after new ones have joined. A chunk on a full
// server gets an extra replica on an emptier one. Once that replica is verified, the trimmer erases
// the least needed one, so the chunk never has less margin than wanted. Repair takes priority.
type balancer struct {
	m     *Manager
	moves map[lcfs.ChunkID]move
	after map[lcfs.ServerID]lcfs.ChunkID // the last chunk examined on each server
	gone  map[lcfs.ServerID]int64        // bytes that each server had yet to erase a round ago
	// no moves before this time: servers that erased much must report their usage
	calm time.Time
}

// move is a chunk on its way from one server to another.
type move struct {
	from, to lcfs.ServerID
	length   int64
	began    time.Time
	arrived  time.Time // zero while the copy runs; afterwards the replica on from is to be erased
	left     bool      // the replica on from is about to be erased
}

// runBalancer rebalances until the term ends.
func (m *Manager) runBalancer() {
	b := &balancer{m: m, moves: map[lcfs.ChunkID]move{}, after: map[lcfs.ServerID]lcfs.ChunkID{}}
	for m.term.Pause(balanceEvery) {
		b.finishMoves()
		m.balanced.Store(b.runRound())
	}
}

// runRound starts moves between unequally full servers, unless a drain or a repair is running.
func (b *balancer) runRound() *Balance {
	is := &Balance{}
	b.m.term.View(func(v *state.View) { is.Setting = v.Setting(clustersetting.Balance) })
	if b.m.Draining() == "" && !b.m.isRepairing() {
		if all := b.listServerFills(); all != nil {
			is.Left = bytesToRebalance(all)
			if time.Now().After(b.calm) {
				b.startMoves(all, is.Setting)
			}
		}
	}
	for _, mv := range b.moves {
		if mv.arrived.IsZero() {
			is.Moving++
		}
		if !slices.Contains(is.From, mv.from) {
			is.From = append(is.From, mv.from)
		}
		if !slices.Contains(is.To, mv.to) {
			is.To = append(is.To, mv.to)
		}
	}
	slices.Sort(is.From)
	slices.Sort(is.To)
	return is
}

// isRepairing reports whether repair has chunks that it can work on. If repair is stuck for lack of
// room, moving other chunks may make some. Repair copies no open chunk, and a busy cluster may
// always have one with too few replicas.
func (m *Manager) isRepairing() bool {
	var under uint64
	servers := len(m.servers.Streams()) // a project that asks for more holds up no other chunks
	m.term.View(func(v *state.View) {
		n := v.CountChunks()
		under, _ = n.CountUneven(max(servers, int(m.term.Cluster().Settings.Replicas)))
	})
	backlog := m.Backlog()
	return under > backlog.Stuck()+backlog.open
}

// listServerFills returns the servers that chunks can move between. It returns nil if they are
// about equally full, or if one has so much to erase that it is better to wait.
func (b *balancer) listServerFills() (all []serverFill) {
	known, streams := b.m.servers.ListServers(), b.m.servers.Streams()
	least, most := 1.0, 0.0
	for _, s := range b.m.Candidates() {
		u := known[s.ID].Usage
		if s.Doubt != placement.Trusted || u.GetCapacity() == 0 || streams[s.ID] == nil {
			continue
		}
		least, most = min(least, usedFraction(known[s.ID])), max(most, usedFraction(known[s.ID]))
		all = append(all, serverFill{s.ID, int64(u.Capacity) - int64(u.Free), int64(u.Capacity)})
	}
	if most-least < evenEnough && len(b.moves) == 0 {
		return nil
	}
	before := b.gone
	b.gone = map[lcfs.ServerID]int64{}
	const much = evenEnough / 2 // of a disk
	for i := range all {
		s := &all[i]
		bytes, ok := b.bytesToErase(s.id)
		if !ok {
			return nil
		}
		b.gone[s.id] = bytes
		s.used -= bytes
		if float64(before[s.id]-bytes) > much*float64(s.capacity) {
			b.calm = time.Now().Add(usageAfter)
		}
		for _, mv := range b.moves {
			// a chunk that has just arrived may count twice: better too few moves than a move back
			if mv.from == s.id && !mv.left {
				s.used -= mv.length
			} else if mv.to == s.id && !mv.isInReportedUsage() {
				s.used += mv.length
			}
		}
	}
	return all
}

// usedFraction returns the used fraction of a server's disks, from 0 to 1.
func usedFraction(s chunkservers.Info) float64 {
	return 1 - float64(s.Usage.GetFree())/float64(max(s.Usage.GetCapacity(), 1))
}

// bytesToErase returns the bytes that a server has yet to erase; ok is false if there are too many
// orders to count. It skips moves that have not left yet, which the caller counts.
func (b *balancer) bytesToErase(id lcfs.ServerID) (bytes int64, ok bool) {
	after := lcfs.ChunkID(0)
	for range maxLeaving / term.PageSize {
		n := 0
		b.m.term.View(func(v *state.View) {
			page := v.EraseOrders(id, after, term.PageSize)
			for _, e := range page {
				after = e.Chunk
				if mv, moves := b.moves[e.Chunk]; !moves || mv.from != id || mv.left {
					if c, _ := v.Chunk(e.Chunk); c.Replica(id) != nil {
						bytes += c.Size(c.Replica(id).Shard)
					}
				}
			}
			n = len(page)
		})
		if n < term.PageSize {
			return bytes, true
		}
	}
	return 0, false
}

// finishMoves hands arrived chunks to the trimmer, and forgets moves that have ended.
func (b *balancer) finishMoves() {
	if len(b.moves) == 0 {
		return
	}
	now := b.m.takeSurvey()
	for id, mv := range b.moves {
		c := b.m.readChunk(id)
		surplus := now.planStep(&c, placement.Facts{NeedOnly: true}).Need == placement.Trimming
		p := c.Replica(mv.to)
		good := p != nil && p.State == state.ReplicaGood
		switch {
		case !good && (p == nil || p.State != state.ReplicaCopying), mv.isInReportedUsage() && !surplus,
			time.Since(mv.began) > moveLife:
			delete(b.moves, id)
			b.m.origins.Delete(id)
		case good && mv.arrived.IsZero():
			mv.arrived = time.Now()
			b.moves[id] = mv
			b.m.trims.offer(id)
		case good && surplus:
			b.m.trims.offer(id)
		case good:
			mv.left = true
			b.moves[id] = mv
		}
	}
}

// isInReportedUsage reports whether the target server's reported usage includes the chunk by now.
func (mv *move) isInReportedUsage() bool {
	return !mv.arrived.IsZero() && time.Since(mv.arrived) > usageAfter
}

// startMoves starts moves from full servers to emptier ones.
func (b *balancer) startMoves(all []serverFill, setting string) {
	pace, now := paces[setting], b.m.takeSurvey()
	slices.SortFunc(all, compareFills)
	for i := range all {
		to := &all[i]
		n := 0
		for _, mv := range b.moves {
			if mv.to == to.id && (mv.arrived.IsZero() || time.Since(mv.began) < pace.per) {
				n++
			}
		}
		givers := all[i+1:] // sorted again after each move, the fullest last
		for len(givers) > 0 && n < pace.moves && to.used+2*lcfs.MaxChunkSize < to.capacity {
			slices.SortFunc(givers, compareFills)
			if from := &givers[len(givers)-1]; !from.shouldMoveChunkTo(to) {
				break
			} else if b.moveOneChunk(from, to, &now) {
				n++
			} else {
				givers = givers[:len(givers)-1]
			}
		}
	}
}

// moveOneChunk starts moving one chunk between two servers, and reports whether it found a chunk
// worth moving.
func (b *balancer) moveOneChunk(from, to *serverFill, now *survey) bool {
	var page []state.Chunk
	b.m.term.View(func(v *state.View) { page = v.ChunksOn(from.id, b.after[from.id], term.PageSize) })
	for i := range page {
		c := &page[i]
		b.after[from.id] = c.ID
		_, converting := b.m.converter.chunks.Load(c.ID)
		if _, moving := b.moves[c.ID]; moving || converting || !isWorthMoving(c, from.id, to.id, &now.Cluster) {
			continue
		}
		step := placement.Step{Action: placement.Add, Server: to.id, Shard: c.Replica(from.id).Shard}
		size := c.Size(step.Shard)
		b.m.origins.Store(c.ID, from.id)
		if err := b.m.startCopy(c, step, c.Code, now); err != nil {
			b.m.origins.Delete(c.ID)
			return false
		}
		b.moves[c.ID] = move{from: from.id, to: to.id, length: size, began: time.Now()}
		from.used -= size
		to.used += size
		return true
	}
	if len(page) < term.PageSize {
		b.after[from.id] = 0
	}
	return false
}

// isWorthMoving reports whether a chunk is at rest, is mostly live data, and would lose its replica
// on from once to has the same. The plan keeps that replica if the chunk's zones need it.
func isWorthMoving(c *state.Chunk, from, to lcfs.ServerID, cl *placement.Cluster) bool {
	most := lcfs.MaxReplicas
	if c.Coded() {
		most = state.MaxCodedReplicas
	}
	if c.State != state.ChunkClosed || c.Synced < c.Length || c.Replica(to) != nil || len(c.Replicas) >= most ||
		c.Live+c.Kept < int64(c.Length)/2 {
		return false
	}
	for _, s := range cl.Servers { // replicas on dead servers do not matter: they may be gone for long
		if p := c.Replica(s.ID); p != nil && p.State != state.ReplicaGood {
			return false
		}
	}
	step := placement.Plan(c, cl, placement.Facts{NeedOnly: true})
	if step.Need != placement.Nothing || step.Margin+1 != cl.Asks(c.Rule()) {
		return false
	}
	with := *c
	with.Replicas = append(slices.Clone(c.Replicas),
		state.Replica{Server: to, State: state.ReplicaGood, Shard: c.Replica(from).Shard})
	step = placement.Plan(&with, cl, placement.Facts{From: from})
	return step.Action == placement.Erase && step.Server == from
}
