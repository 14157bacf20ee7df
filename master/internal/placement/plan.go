package placement

import (
	"cmp"
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// Need says what a chunk needs, and so which of the leader's loops takes the step.
type Need uint8

// The needs, the most urgent last.
const (
	Nothing    Need = iota // the chunk is as it should be, or must wait for a copy or for servers
	Conversion             // the chunk is safe, but has the wrong form
	Trimming               // the chunk has a replica too many
	Repair                 // the chunk's margin is too low, even with the copies under way
)

// Action is what happens on the server of a Step.
type Action uint8

// The actions.
const (
	None    Action = iota // no server can take the step
	Add                   // the server gets a replica; it has none, or a stale one that is of no use
	Mend                  // the server gets a replica, mostly from its own stale one
	Grow                  // the server's shard becomes a whole replica
	Replace               // the server's surplus replica becomes a shard; needs proof of the others
	Erase                 // the server's surplus replica goes; needs proof of the others
)

// Step is the next thing to do for a chunk.
type Step struct {
	Need   Need
	Action Action
	Server lcfs.ServerID
	Shard  erasure.Shard // that the server has after the step
	Margin int           // of the chunk before the step, once the copies under way are done
	Full   bool          // Action is None because the servers lack room
}

// Facts holds what the leader knows of one chunk beside its row.
type Facts struct {
	Code    erasure.Code    // that a chunk without shards should get; zero: it stays whole
	Growing []lcfs.ServerID // servers whose shards are growing
	From    lcfs.ServerID   // the chunk is moving away from this server
	Failed  []lcfs.ServerID // mending has just failed on these servers
	Spared  lcfs.ServerID   // this server's stale replica must stay as it is
	Seed    uint64          // for the choice among equal servers
	// NeedOnly leaves out the action of a repair, since choosing among many servers takes time.
	NeedOnly bool
}

// Plan returns the next step for a closed chunk. No step lowers the chunk's margin below what
// its rule asks for, and a chunk comes to rest after a few steps unless the cluster changes. For an
// open chunk only Step.Margin is of use.
func Plan(c *state.Chunk, cl *Cluster, f Facts) Step {
	cl = cl.With(c.Rule())
	p := newPlanner(c, cl, f)
	margin := p.code.Margin(p.held)
	var step Step
	switch {
	case c.State != state.ChunkClosed:
	case margin+1 < cl.Wanted && f.NeedOnly:
		step.Need = Repair
	case margin+1 < cl.Wanted:
		step = p.planRepair()
	case c.Coded() && p.busy:
	default:
		if step = p.planTrim(); step.Need == Nothing && !p.busy {
			step = p.planConversion()
		}
	}
	step.Margin = margin
	return step
}

// planner looks at one chunk. Replicas on dead or draining servers play no part.
type planner struct {
	c  *state.Chunk
	cl *Cluster
	Facts
	code erasure.Code

	// The replicas that count, as they will be when the copies under way are done.
	held    []erasure.Shard
	on      []*Server // the server of each element of held
	wholes  int
	missing []erasure.Shard // in ascending order
	busy    bool            // a replica is being written, copied or grown
	// sharded: the chunk should end as the shards of code, and else as whole replicas
	sharded bool
	// fragile: the GOOD replicas do not give the chunk. A stale replica may then have the only
	// intact copy of a leaf, and must keep its form.
	fragile bool
}

func newPlanner(c *state.Chunk, cl *Cluster, f Facts) *planner {
	p := &planner{c: c, cl: cl, Facts: f, code: c.Code.Code}
	if !c.Coded() {
		p.code = f.Code
	}
	for _, r := range c.Replicas {
		s := cl.findServer(r.Server)
		if s == nil || !r.Has() && r.State != state.ReplicaCopying {
			continue
		}
		grows := slices.Contains(f.Growing, r.Server)
		if grows || r.Shard == erasure.Whole {
			r.Shard = erasure.Whole
			p.wholes++
		}
		p.held, p.on = append(p.held, r.Shard), append(p.on, s)
		p.busy = p.busy || grows || r.State != state.ReplicaGood
	}
	for s := erasure.Shard(1); s <= p.code.Shards(); s++ {
		if !slices.Contains(p.held, s) {
			p.missing = append(p.missing, s)
		}
	}
	// A cluster that has shrunk keeps the shards that it has, but cannot convert to their code.
	p.sharded = cl.Coding && p.code.Valid() && int(p.code.Parity) == cl.Replicas-1 &&
		(p.wholes == 0 || len(p.missing) == 0 || canHoldCode(cl.Zones, p.code))
	p.fragile = c.Margin(cl.Counts) < 0 &&
		slices.ContainsFunc(c.Replicas, func(r state.Replica) bool { return r.State == state.ReplicaStale })
	return p
}

// planRepair raises the margin. Safety comes before zones here: a shard may go to a zone that is
// full.
func (p *planner) planRepair() Step {
	shard := p.nextMissingReplica()
	isPromising := func(s *Server, r *state.Replica) bool {
		return p.canTakeNewReplica(s, r) && !slices.Contains(p.Failed, s.ID)
	}
	step := p.chooseServer(Mend, shard, func(s *Server, r *state.Replica) bool {
		if r == nil {
			return false
		}
		fits := r.Shard == shard || r.Shard == erasure.Whole || shard == erasure.Whole
		return fits && isPromising(s, r)
	})
	if step.Action == None {
		step = p.chooseServer(Add, shard, isPromising)
	}
	if step.Action == None { // only servers that have just failed are left
		step = p.chooseServer(Add, shard, p.canTakeNewReplica)
	}
	// One grown shard may leave the margin as it is, but enough of them reach any margin.
	grow := p.chooseServer(Grow, erasure.Whole, p.canGrow)
	if step.Action == None && (grow.Action != None || grow.Full) {
		step = grow
	}
	step.Need = Repair
	return step
}

// nextMissingReplica returns the replica that a repair should make next.
func (p *planner) nextMissingReplica() erasure.Shard {
	if !p.c.Coded() || len(p.missing) == 0 {
		return erasure.Whole
	}
	shard := p.missing[0]
	for _, r := range p.c.Replicas {
		if r.State != state.ReplicaStale || p.cl.findServer(r.Server) == nil {
			continue
		}
		if p.fragile && isWhole(&r) {
			return erasure.Whole
		} else if slices.Contains(p.missing, r.Shard) {
			shard = r.Shard
		}
	}
	// Beside whole replicas, a shard raises the margin only if it completes a set of Data shards.
	if p.fragile || p.sharded && (p.wholes == 0 || len(p.missing) <= int(p.code.Parity)+1) {
		return shard
	}
	return erasure.Whole
}

// planTrim erases a replica that the chunk does not need: a stale one; then one that the chunk's
// final form lacks, unless the conversion can use its place.
func (p *planner) planTrim() Step {
	r := p.leastNeededReplica(func(r *state.Replica) bool { return r.State == state.ReplicaStale })
	switch {
	case r != nil:
	case !p.c.Coded():
		r = p.leastNeededReplica(isWhole)
	case !p.sharded && p.wholes >= p.cl.Replicas:
		r = cmp.Or(p.leastNeededReplica(func(r *state.Replica) bool { return !isWhole(r) }),
			p.leastNeededReplica(isWhole))
	case p.sharded && (len(p.missing) == 0 || p.planConversion().Need == Nothing):
		r = cmp.Or(p.leastNeededReplica(p.isDuplicateShard), p.leastNeededReplica(isWhole))
	}
	if r == nil {
		return Step{}
	}
	return Step{Need: Trimming, Action: Erase, Server: r.Server}
}

// planConversion takes a safe chunk one step towards its final form.
func (p *planner) planConversion() (step Step) {
	switch {
	case p.sharded && len(p.missing) > 0:
		step = p.planNewShard()
	case p.sharded:
		step = p.planZoneSpread()
	case p.c.Coded() && p.wholes < p.cl.Wanted:
		step = p.chooseServer(Add, erasure.Whole, func(s *Server, r *state.Replica) bool {
			return p.canTakeNewReplica(s, r) || p.canGrow(s, r)
		})
		if r := p.c.Replica(step.Server); r != nil && r.State == state.ReplicaGood {
			step.Action = Grow
		}
	}
	if step.Action != None {
		step.Need = Conversion
	}
	step.Full = step.Full && !p.awaitsErasure()
	return step
}

// awaitsErasure reports whether a live server has yet to erase its replica. That server may take a
// shard afterwards.
func (p *planner) awaitsErasure() bool {
	return slices.ContainsFunc(p.c.Replicas, func(r state.Replica) bool {
		return r.State == state.ReplicaErasing && p.cl.findServer(r.Server) != nil
	})
}

// planZoneSpread copies a shard out of a zone into which a repair has put too many. planTrim then
// erases the shard in that zone.
func (p *planner) planZoneSpread() Step {
	for i, from := range p.on {
		if p.wholes == 0 && !p.zoneCanTakeShard(from) {
			return p.chooseServer(Add, p.held[i], func(s *Server, r *state.Replica) bool {
				return p.canTakeNewReplica(s, r) && p.zoneCanTakeShard(s)
			})
		}
	}
	return Step{}
}

// planNewShard finds a place for a missing shard. Data shards go to free servers until a whole
// replica is surplus. That replica becomes a parity shard, since its server has all the bytes for
// that.
func (p *planner) planNewShard() Step {
	last := p.missing[len(p.missing)-1]
	fits := func(r *state.Replica) bool {
		s := p.cl.findServer(r.Server)
		return s != nil && r.State == state.ReplicaGood && p.canStoreShard(s, last) && p.zoneCanTakeShard(s)
	}
	replaceable := func(r *state.Replica) bool { return isWhole(r) && fits(r) }
	second := func(r *state.Replica) bool { return p.isDuplicateShard(r) && fits(r) }
	r := p.leastNeededReplica(second)
	if r == nil && p.wholes > 1 { // the last whole replica stays until the leader has tried the shards
		r = p.leastNeededReplica(replaceable)
	}
	if r != nil {
		return Step{Action: Replace, Server: r.Server, Shard: last}
	}
	if !p.c.Coded() && !p.canFinishConversion() {
		return Step{Full: slices.ContainsFunc(p.cl.Servers, func(s Server) bool { return s.IsFull(p.shardSize(1)) })}
	}
	step := p.chooseServer(Add, p.missing[0], func(s *Server, r *state.Replica) bool {
		return p.canTakeNewReplica(s, r) && p.zoneCanTakeShard(s)
	})
	// If only the zones of whole replicas lack shards, one more whole replica frees such a place.
	if step.Action == None && p.c.Coded() &&
		slices.ContainsFunc(p.c.Replicas, func(r state.Replica) bool { return replaceable(&r) }) {
		step = p.chooseServer(Add, erasure.Whole, p.canTakeNewReplica)
	}
	return step
}

// canFinishConversion reports whether enough servers have room for a whole conversion. A conversion
// that stops halfway takes room and frees none.
func (p *planner) canFinishConversion() bool {
	free, all := 0, 0
	for i := range p.cl.Servers {
		if s := &p.cl.Servers[i]; p.canStoreShard(s, 1) {
			if all++; p.canTakeNewReplica(s, p.c.Replica(s.ID)) {
				free++
			}
		}
	}
	return free >= int(p.code.Data) && all >= int(p.code.Shards())
}

func isWhole(r *state.Replica) bool { return r.Shard == erasure.Whole }

// isDuplicateShard reports whether another server has the same shard.
func (p *planner) isDuplicateShard(r *state.Replica) bool {
	first := slices.Index(p.held, r.Shard)
	return !isWhole(r) && first >= 0 && slices.Contains(p.held[first+1:], r.Shard)
}

// canTakeNewReplica reports whether a server can get a new replica. r is the server's present one,
// or nil.
func (p *planner) canTakeNewReplica(s *Server, r *state.Replica) bool {
	return r == nil || r.State == state.ReplicaStale && s.ID != p.Spared
}

func (p *planner) canGrow(s *Server, r *state.Replica) bool {
	return r != nil && r.State == state.ReplicaGood && !isWhole(r) && !slices.Contains(p.Growing, s.ID)
}

// canStoreShard reports whether a server can store a shard now.
func (p *planner) canStoreShard(s *Server, shard erasure.Shard) bool {
	return s.Doubt < Suspect && s.Free >= p.shardSize(shard)
}

// zoneCanTakeShard reports whether a server's zone may get another shard.
func (p *planner) zoneCanTakeShard(s *Server) bool {
	n := 0
	for i, other := range p.on {
		if other != s && other.Zone == s.Zone && p.held[i] != erasure.Whole {
			n++
		}
	}
	return n < maxShardsPerZone(p.cl.Zones, p.code)
}

func (p *planner) shardSize(shard erasure.Shard) int64 {
	_, n := p.code.Range(p.c.Length, shard)
	return int64(n)
}

// chooseServer returns a step on one of the servers that ok accepts, in the zone that has the
// fewest replicas of the same kind.
func (p *planner) chooseServer(a Action, shard erasure.Shard, ok func(*Server, *state.Replica) bool) Step {
	wish := Wish{Replicas: 1, Least: 1, Size: p.shardSize(shard)}
	for i, s := range p.on {
		if (p.held[i] == erasure.Whole) == (shard == erasure.Whole) {
			wish.Zones = append(wish.Zones, s.Zone)
		}
	}
	var among []Server
	for i := range p.cl.Servers {
		s := &p.cl.Servers[i]
		r := p.c.Replica(s.ID)
		if p.fragile && r != nil && r.State == state.ReplicaStale && r.Shard != shard {
			continue
		}
		if ok(s, r) {
			among = append(among, *s)
		}
	}
	chosen, err := Choose(among, wish, p.Seed)
	if err != nil {
		return Step{Full: lcfs.KindOf(err) == lcfs.NoSpace}
	}
	return Step{Action: a, Server: chosen[0], Shard: shard}
}

// leastNeededReplica returns the least needed replica among those that ok accepts, if the other
// GOOD replicas have the full margin. It prefers the zone with the most replicas, then the server
// From, then the fullest server.
func (p *planner) leastNeededReplica(ok func(*state.Replica) bool) (least *state.Replica) {
	good := func(r *state.Replica) bool { return r.State == state.ReplicaGood && p.cl.findServer(r.Server) != nil }
	weight := func(r *state.Replica) (w float64) {
		s := p.cl.findServer(r.Server)
		for i := range p.c.Replicas {
			if o := &p.c.Replicas[i]; good(o) && isWhole(o) == isWhole(r) && p.cl.findServer(o.Server).Zone == s.Zone {
				w += 4
			}
		}
		if s.ID == p.From {
			w += 2
		}
		return w + s.Used
	}
	for i := range p.c.Replicas {
		r := &p.c.Replicas[i]
		if r.State != state.ReplicaGood && r.State != state.ReplicaStale || p.cl.findServer(r.Server) == nil || !ok(r) {
			continue
		}
		margin := p.c.Margin(func(o *state.Replica) bool { return o != r && good(o) })
		if margin+1 >= p.cl.Replicas && (least == nil || weight(r) > weight(least)) {
			least = r
		}
	}
	return least
}
