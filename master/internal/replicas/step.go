package replicas

import (
	"math/rand/v2"
	"slices"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// survey describes the cluster at one moment, for planning steps and for taking them.
type survey struct {
	placement.Cluster
	at       time.Time
	reserves []int64                  // for each element of Servers: see compactionReserve
	changing bool                     // see View.RulesChanging
	alive    map[lcfs.ServerID]bool   // includes the server that is being drained, which is still a source
	zoneOf   map[lcfs.ServerID]string // of the chunkservers that are alive
	leaving  lcfs.ServerID            // the server that is being drained, or ""
	streams  map[lcfs.ServerID]*chunkservers.Stream
	// a live chunkserver whose replicas may differ from the state, or ""
	unsettled  lcfs.ServerID
	loneRepair *time.Time // see Manager
}

func (m *Manager) takeSurvey() survey {
	s := survey{at: time.Now(), alive: map[lcfs.ServerID]bool{}, leaving: m.Draining(), streams: m.servers.Streams()}
	s.zoneOf = map[lcfs.ServerID]string{}
	candidates := map[lcfs.ServerID]placement.Server{}
	for _, c := range m.Candidates() {
		if c.Doubt == placement.Shunned {
			c.Doubt = placement.Suspect // a program cannot wait until the server's disks recover, but a copy can
		}
		candidates[c.ID] = c
	}
	m.term.View(func(v *state.View) {
		s.Coding, s.changing = v.Setting(clustersetting.Coding) == "on", v.RulesChanging()
		for _, row := range v.Servers() {
			s.alive[row.ID] = row.State == state.ServerAlive
			if s.alive[row.ID] && row.Role == lcfs.RoleChunkserver {
				s.zoneOf[row.ID] = row.Zone
				if stream := s.streams[row.ID]; stream == nil || !stream.IsSettled() {
					s.unsettled = row.ID
				}
			}
			member := row.State == state.ServerAlive || row.State == state.ServerDead
			if !member || row.Role != lcfs.RoleChunkserver || row.ID == s.leaving {
				continue
			}
			s.Zones = append(s.Zones, row.Zone)
			if c, ok := candidates[row.ID]; ok && s.alive[row.ID] {
				s.Servers = append(s.Servers, c)
				s.Present++
			} else if s.alive[row.ID] {
				s.Servers = append(s.Servers, placement.Server{ID: row.ID, Zone: row.Zone, Doubt: placement.Suspect})
			}
		}
	})
	s.loneRepair = m.loneRepair.Load()
	known := m.servers.ListServers()
	for _, c := range s.Servers {
		s.reserves = append(s.reserves, compactionReserve(known[c.ID].Usage.GetCapacity()))
	}
	settings := m.term.Cluster().Settings
	s.Replicas, s.MinReplicas = int(settings.Replicas), int(settings.MinReplicas)
	s.Wanted = max(1, min(s.Replicas, s.Present))
	return s
}

// surveyLife is how long the steps of single chunks share a survey. The state checks again whether
// a step is safe.
const surveyLife = 100 * time.Millisecond

// recentSurvey returns a survey that is at most surveyLife old. The caller may change its Servers.
func (m *Manager) recentSurvey() survey {
	s := m.surveyed.Load()
	if s == nil || time.Since(s.at) > surveyLife {
		s = new(m.takeSurvey())
		m.surveyed.Store(s)
	}
	own := *s
	own.Servers = slices.Clone(s.Servers)
	return own
}

// planStep returns the next step for a chunk. It adds the growing shards and a seed to the facts.
func (s *survey) planStep(c *state.Chunk, f placement.Facts) placement.Step {
	f.Growing, f.Seed = s.serversGrowingShards(c), rand.Uint64()
	return placement.Plan(c, &s.Cluster, f)
}

// serversGrowingShards returns the servers that are making whole replicas of their shards of a
// chunk. The state does not know them.
func (s *survey) serversGrowingShards(c *state.Chunk) (ids []lcfs.ServerID) {
	for _, p := range c.Replicas {
		if stream := s.streams[p.Server]; p.Shard != erasure.Whole && stream != nil && stream.Grows(c.ID) {
			ids = append(ids, p.Server)
		}
	}
	return ids
}

// readChunk returns a chunk's row, or the zero Chunk.
func (m *Manager) readChunk(id lcfs.ChunkID) (c state.Chunk) {
	m.term.View(func(v *state.View) { c, _ = v.Chunk(id) })
	return c
}

// startCopy starts the copy of a step that adds, mends, replaces or grows a replica. It brings c up
// to date, and takes the room from the server in now. code is the code of a new shard.
func (m *Manager) startCopy(c *state.Chunk, step placement.Step, code state.Code, now *survey) error {
	const op = "place replica"
	s := now.streams[step.Server]
	if s == nil {
		return lcfs.Errorf(op, lcfs.Unavailable, "%s takes no orders now", step.Server)
	}
	if step.Action == placement.Grow {
		if s.Grow(c, *c.Replica(step.Server), now.alive); !s.Grows(c.ID) {
			return lcfs.Errorf(op, lcfs.Busy, "%s has other orders, or has just failed to do this", step.Server)
		}
	} else {
		if err := m.proposeReplica(c, step, code, now); err != nil {
			return err
		}
		*c = m.readChunk(c.ID)
		p := c.Replica(step.Server)
		if p == nil || p.State != state.ReplicaCopying {
			return lcfs.Errorf(op, lcfs.NotFound, "the chunk or its new replica is gone")
		}
		s.Copy(c, *p, now.alive, m.moveSource(c.ID))
	}
	for i := range now.Servers {
		if to := &now.Servers[i]; to.ID == step.Server {
			to.Free -= lcfs.MaxChunkSize
		}
	}
	return nil
}

// proposeReplica records a COPYING replica in the state.
func (m *Manager) proposeReplica(c *state.Chunk, step placement.Step, code state.Code, now *survey) error {
	var cmd state.Command = &state.AddReplica{Chunk: c.ID, Server: step.Server}
	if step.Shard != erasure.Whole {
		place := &state.PlaceReplica{Chunk: c.ID, Server: step.Server, Shard: step.Shard, Code: code}
		if step.Action == placement.Replace {
			proven, err := m.proveOtherReplicas(c, step.Server, now)
			if err != nil {
				return err
			}
			place.Proven = proofsOf(proven)
		}
		cmd = place
	}
	_, err := m.term.Propose(cmd)
	return err
}
