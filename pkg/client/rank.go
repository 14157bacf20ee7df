package client

import (
	"cmp"
	"slices"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// The costs of reading from a replica. Each outweighs all smaller ones together.
const (
	costFarther = 1 << 12 // for each of up to three replicas that are clearly nearer
	costZone    = 1 << 14 // the server is in another zone
	costWrong   = 1 << 15 // the replica has sent a LeafReader wrong bytes
	costSuspect = 1 << 18
	costStale   = 1 << 19 // the replica is not complete
	costUnknown = 1 << 20 // the server is not in the list
	costLate    = 1 << 21 // the server has not answered this read in time
)

// replicaCost returns how much a reader should avoid one of a row's replicas. d.mu is held.
func (d *Data) replicaCost(r *wire.Replica, all []*wire.Replica, now time.Time) (cost int) {
	if r.State == uint32(meta.ReplicaStale) || r.State == uint32(meta.ReplicaCopying) {
		cost = costStale
	}
	s := d.servers[lcfs.ServerID(r.Server)]
	if s == nil {
		return cost + costUnknown
	}
	if s.suspect || now.Before(s.avoid) {
		cost += costSuspect
	}
	return cost + d.zoneCost(s) + d.distanceCost(s, all, now) + min(s.busy, 1<<10)*2
}

func (d *Data) zoneCost(s *server) int {
	if d.cfg.Zone != "" && s.zone != d.cfg.Zone {
		return costZone
	}
	return 0
}

// distanceCost returns the cost of a server's distance, compared with the servers of all replicas.
// A server without a round trip counts as the farthest. No read measures a server that loses here,
// so distanceCost has it probed. d.mu is held.
func (d *Data) distanceCost(s *server, all []*wire.Replica, now time.Time) int {
	if !d.anyFar || s.roundTrip > 0 && !s.isFar() {
		return 0
	}
	nearer := 0
	for _, r := range all {
		if o := d.servers[lcfs.ServerID(r.Server)]; o != nil && o.isClearlyNearer(s) {
			nearer++
		}
	}
	if nearer > 0 && now.Sub(s.measured) >= roundTripLife && s.mayProbe(now) {
		d.startProbe(s, false)
	}
	return min(nearer, 3) * costFarther
}

func (s *server) isClearlyNearer(than *server) bool {
	return s.roundTrip > 0 && (than.roundTrip == 0 || s.roundTrip*3/2+farFrom/2 < than.roundTrip)
}

// rankReplicas returns the whole replicas that can be read, the most promising first. The reads of
// a sweep, which may be nil, stay with one server however busy they make it.
func (d *Data) rankReplicas(h seal.Header, row *wire.ChunkRow, w *sweep) []Replica {
	type choice struct {
		Replica
		cost int
	}
	choices := make([]choice, 0, lcfs.MaxReplicas)
	now := time.Now()
	d.mu.Lock()
	for _, r := range row.Replicas {
		// an erasing replica stays: the masters list it only while it is still readable
		if r.State != uint32(meta.ReplicaCopying) && r.Shard == uint32(erasure.Whole) {
			choices = append(choices, choice{Replica{h.Chunk, h.Salt.Tag(), lcfs.ServerID(r.Server), r.Capability},
				d.replicaCost(r, row.Replicas, now)})
		}
	}
	d.mu.Unlock()
	slices.SortStableFunc(choices, func(a, b choice) int { return cmp.Compare(a.cost, b.cost) })
	if w != nil && len(choices) > 0 {
		kept := w.keepServer(choices[0].Server)
		for i, c := range choices {
			if c.Server == kept && c.cost/costFarther == choices[0].cost/costFarther {
				choices[0], choices[i] = c, choices[0]
			}
		}
	}
	out := make([]Replica, len(choices))
	for i := range choices {
		out[i] = choices[i].Replica
	}
	return out
}

// sortChain sorts the replicas of a new chunk, the nearest first, so that the bytes do not go to
// another site and back. Equally near replicas keep the masters' order.
func (d *Data) sortChain(replicas []*wire.Replica) []*wire.Replica {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	cost := func(r *wire.Replica) int {
		if s := d.servers[lcfs.ServerID(r.Server)]; s != nil {
			return d.distanceCost(s, replicas, now)
		}
		return 0
	}
	return slices.SortedStableFunc(slices.Values(replicas), func(a, b *wire.Replica) int { return cost(a) - cost(b) })
}
