package replicas

import (
	"cmp"
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const maxTrims = 256 // most chunks that wait for trim

// trims queues the chunks that have a surplus replica. If the queue is full, the next scan of
// repair offers the chunk again.
type trims chan lcfs.ChunkID

func (t trims) offer(id lcfs.ChunkID) {
	select {
	case t <- id:
	default:
	}
}

// trim erases surplus replicas until the term ends.
func (m *Manager) trim() {
	for {
		select {
		case <-m.term.Done():
			return
		case id := <-m.trims:
			if err := m.trimOne(id); err != nil && !m.term.Over() {
				m.log.Warn("surplus replica stays", "chunk", id, "err", err)
			}
		}
	}
}

// trimOne erases one replica of a chunk, once the wanted number of other servers have proven in
// this term that their disks hold the committed root. Without those proofs the state refuses the
// command.
func (m *Manager) trimOne(id lcfs.ChunkID) error {
	var c state.Chunk
	m.term.View(func(v *state.View) { c, _ = v.Chunk(id) })
	victim, proven := m.surplus(&c, m.zones(), int(m.term.Cluster().Settings.Replicas))
	if victim == nil {
		return nil
	}
	_, err := m.term.Propose(&state.EraseReplica{Chunk: c.ID, Server: victim.Server, Epoch: victim.Epoch,
		Proven: proven})
	m.term.Wake()
	return err
}

// zones returns the zone of each live server.
func (m *Manager) zones() map[lcfs.ServerID]string {
	zones := map[lcfs.ServerID]string{}
	m.term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			if s.State == state.ServerAlive {
				zones[s.ID] = s.Zone
			}
		}
	})
	return zones
}

// origin returns the server that a chunk is moving away from, or "".
func (m *Manager) origin(id lcfs.ChunkID) lcfs.ServerID {
	from, _ := m.origins.Load(id)
	s, _ := from.(lcfs.ServerID)
	return s
}

// surplus returns a surplus replica, or nil, and the servers that have proven that they hold the
// chunk. alive maps the live servers to their zones.
func (m *Manager) surplus(c *state.Chunk, alive map[lcfs.ServerID]string,
	wanted int) (*state.Replica, []lcfs.ServerID) {
	victim, others := m.leastNeeded(c, alive, m.origin(c.ID))
	if victim == nil || c.State != state.ChunkClosed || len(others) < wanted {
		return nil, nil
	}
	var proven []lcfs.ServerID
	for _, p := range others {
		if err := m.servers.Prove(c, p, wire.LeavesProven); err != nil {
			m.log.Warn("replica not proven", "chunk", c.ID, "server", p.Server, "err", err)
		} else if proven = append(proven, p.Server); len(proven) == wanted {
			if slices.Contains(proven, m.Draining()) { // a replica on a draining server does not count
				return nil, nil
			}
			return victim, proven
		}
	}
	return nil, nil
}

// leastNeeded returns the replica to give up, and the good replicas that would remain. It prefers a
// STALE replica, then one in the zone with the most replicas, then the one on the server from, then
// the one on the fullest server. victim is nil if no live server has a replica.
func (m *Manager) leastNeeded(c *state.Chunk, alive map[lcfs.ServerID]string, from lcfs.ServerID) (
	victim *state.Replica, others []state.Replica) {
	zones := map[string]int{}
	full := map[lcfs.ServerID]float64{}
	var choice []state.Replica
	known := m.servers.ListServers()
	for _, p := range c.Replicas {
		if zone, ok := alive[p.Server]; ok && (p.State == state.ReplicaGood || p.State == state.ReplicaStale) {
			choice = append(choice, p)
			if p.State == state.ReplicaGood {
				zones[zone]++
			}
			if full[p.Server] = fullness(known[p.Server]); p.Server == from {
				full[from] = 2 // above any real fullness
			}
		}
	}
	if len(choice) == 0 {
		return nil, nil
	}
	slices.SortFunc(choice, func(a, b state.Replica) int {
		return cmp.Or(cmp.Compare(b.State, a.State), // STALE is greater than GOOD
			cmp.Compare(zones[alive[b.Server]], zones[alive[a.Server]]), cmp.Compare(full[b.Server], full[a.Server]))
	})
	for _, p := range choice[1:] {
		if p.State == state.ReplicaGood {
			others = append(others, p)
		}
	}
	return &choice[0], others
}
