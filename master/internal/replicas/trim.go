package replicas

import (
	"cmp"
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const maxTrims = 256 // chunks that wait for trim

// trims are chunks with a replica that nobody needs. One that finds no room comes again
// with the next tour of repair.
type trims chan lcfs.ChunkID

func (t trims) offer(id lcfs.ChunkID) {
	select {
	case t <- id:
	default:
	}
}

// trim has replicas erased that are not needed, until the term ends.
func (k *Manager) trim() {
	for {
		select {
		case <-k.term.Done():
			return
		case id := <-k.trims:
			if err := k.trimOne(id); err != nil && !k.term.Over() {
				k.log.Warn("surplus replica stays", "chunk", id, "err", err)
			}
		}
	}
}

// trimOne erases one replica of a chunk once as many others as are wanted have shown in this term
// that they have the committed root on their disks. The state refuses it otherwise.
func (k *Manager) trimOne(id lcfs.ChunkID) error {
	var c state.Chunk
	k.term.View(func(v *state.View) { c, _ = v.Chunk(id) })
	victim, proven := k.surplus(&c, k.zones(), int(k.term.Cluster().Settings.Replicas))
	if victim == nil {
		return nil
	}
	_, err := k.term.Propose(&state.EraseReplica{Chunk: c.ID, Server: victim.Server, Epoch: victim.Epoch,
		Proven: proven})
	k.term.Wake()
	return err
}

// zones returns those of the servers that live.
func (k *Manager) zones() map[lcfs.ServerID]string {
	zones := map[lcfs.ServerID]string{}
	k.term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			if s.State == state.ServerAlive {
				zones[s.ID] = s.Zone
			}
		}
	})
	return zones
}

// origin returns the server that a chunk is moving away from, "" if it is not.
func (k *Manager) origin(id lcfs.ChunkID) lcfs.ServerID {
	from, _ := k.origins.Load(id)
	s, _ := from.(lcfs.ServerID)
	return s
}

// surplus returns a replica that is not needed, nil if there is none, and the servers that have
// shown that they have the chunk. alive are those that live, with their zones.
func (k *Manager) surplus(c *state.Chunk, alive map[lcfs.ServerID]string,
	wanted int) (*state.Replica, []lcfs.ServerID) {
	victim, others := k.leastNeeded(c, alive, k.origin(c.ID))
	if victim == nil || c.State != state.ChunkClosed || len(others) < wanted {
		return nil, nil
	}
	var proven []lcfs.ServerID
	for _, p := range others {
		if err := k.servers.Prove(c, p, wire.LeavesProven); err != nil {
			k.log.Warn("replica not proven", "chunk", c.ID, "server", p.Server, "err", err)
		} else if proven = append(proven, p.Server); len(proven) == wanted {
			if slices.Contains(proven, k.Draining()) { // what it has is not to be relied on
				return nil, nil
			}
			return victim, proven
		}
	}
	return nil, nil
}

// leastNeeded returns the replica to go without: one that is STALE, or else one whose zone has
// others and that is on the server from, or else on the fullest; and the good ones that would stay.
// nil: there is none on a server that lives.
func (k *Manager) leastNeeded(c *state.Chunk, alive map[lcfs.ServerID]string, from lcfs.ServerID) (
	victim *state.Replica, others []state.Replica) {
	zones := map[string]int{}
	full := map[lcfs.ServerID]float64{}
	var choice []state.Replica
	known := k.servers.ListServers()
	for _, p := range c.Replicas {
		if zone, ok := alive[p.Server]; ok && (p.State == state.ReplicaGood || p.State == state.ReplicaStale) {
			choice = append(choice, p)
			if p.State == state.ReplicaGood {
				zones[zone]++
			}
			if full[p.Server] = fullness(known[p.Server]); p.Server == from {
				full[from] = 2 // more than any
			}
		}
	}
	if len(choice) == 0 {
		return nil, nil
	}
	slices.SortFunc(choice, func(a, b state.Replica) int {
		return cmp.Or(cmp.Compare(b.State, a.State), // STALE is the greater one
			cmp.Compare(zones[alive[b.Server]], zones[alive[a.Server]]), cmp.Compare(full[b.Server], full[a.Server]))
	})
	for _, p := range choice[1:] {
		if p.State == state.ReplicaGood {
			others = append(others, p)
		}
	}
	return &choice[0], others
}
