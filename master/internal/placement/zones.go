package placement

import (
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// SpreadRoom is the room that a server needs in order to take chunks that lie only in another zone.
// It is more than a new chunk needs, so that these copies take no room from programs.
const SpreadRoom = 4 * lcfs.MaxChunkSize

// CanTakeSpread reports whether the server can take chunks that lie only in another zone.
func (s *Server) CanTakeSpread() bool { return s.Doubt == Trusted && s.Free >= SpreadRoom }

// FindOnlyZone returns the zone of a chunk that wants several replicas, and has them all there.
// For shards, it is a zone that the chunk cannot lose, while planZoneSpread can change that.
func (cl *Cluster) FindOnlyZone(c *state.Chunk) (zone string, found bool) {
	if c.Coded() {
		return cl.findZoneWithTooManyShards(c)
	}
	if cl.Asks(c.Rule()) < 2 {
		return "", false
	}
	replicas := 0
	for i := range c.Replicas {
		if r := &c.Replicas[i]; cl.Counts(r) {
			here := cl.findServer(r.Server).Zone
			if replicas > 0 && here != zone {
				return "", false
			}
			zone, replicas = here, replicas+1
		}
	}
	return zone, replicas > 1
}

func (cl *Cluster) findZoneWithTooManyShards(c *state.Chunk) (zone string, found bool) {
	for i := range c.Replicas {
		s := cl.findServer(c.Replicas[i].Server)
		isElsewhere := func(r *state.Replica) bool { return cl.Counts(r) && cl.findServer(r.Server).Zone != s.Zone }
		if s == nil || c.Margin(isElsewhere) >= 0 {
			continue
		}
		p := newPlanner(c, cl.With(c.Rule()), Facts{})
		isMeantToSurvive := p.sharded && canHoldCode(cl.Zones, p.code)
		return s.Zone, isMeantToSurvive && (p.busy || p.planZoneSpread().Action != None)
	}
	return "", false
}

// PlanSpread returns the step that gives a closed chunk in one zone a replica in another. Plan then
// erases a replica in the first zone. The action is None if the chunk needs a repair first, a copy
// is under way, or no server can take one; and for shards, which Plan moves.
func PlanSpread(c *state.Chunk, cl *Cluster, seed uint64) Step {
	cl = cl.With(c.Rule())
	p := newPlanner(c, cl, Facts{Seed: seed})
	zone, isInOneZone := cl.FindOnlyZone(c)
	isAtRest := c.State == state.ChunkClosed && !p.busy && p.wholes >= cl.Wanted
	if !isInOneZone || !isAtRest || c.Coded() {
		return Step{}
	}
	return p.chooseServer(Add, erasure.Whole, func(s *Server, r *state.Replica) bool {
		fitsIntoRow := r != nil || len(c.Replicas) < lcfs.MaxReplicas
		isWanted := s.Zone != zone && s.CanTakeSpread()
		return isWanted && fitsIntoRow && p.canTakeNewReplica(s, r)
	})
}
