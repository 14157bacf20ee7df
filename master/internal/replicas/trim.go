package replicas

import (
	"slices"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const maxTrims = 256 // most chunks that wait for the trimmer

// trimQueue queues the chunks that have a surplus replica. If the queue is full, the next scan of
// repair offers the chunk again.
type trimQueue chan lcfs.ChunkID

func (t trimQueue) offer(id lcfs.ChunkID) {
	select {
	case t <- id:
	default:
	}
}

// runTrimmer erases surplus replicas until the term ends.
func (m *Manager) runTrimmer() {
	for {
		select {
		case <-m.term.Done():
			return
		case id := <-m.trims:
			if err := m.trimChunk(id); err != nil && !m.term.Over() {
				m.log.Warn("surplus replica stays", "chunk", id, "err", err)
			}
		}
	}
}

// trimChunk erases one replica of a chunk, if the chunk has a surplus.
func (m *Manager) trimChunk(id lcfs.ChunkID) error {
	if _, busy := m.converter.chunks.Load(id); busy || m.converter.faults.has(id) {
		return nil // the conversion trims the chunk, now or later
	}
	c, now := m.readChunk(id), m.recentSurvey()
	if now.changing {
		return nil // the state would refuse; the next scan offers the chunk again
	}
	step := now.planStep(&c, placement.Facts{From: m.moveSource(id), NeedOnly: true})
	if step.Need == placement.Trimming {
		return m.eraseSurplus(&c, step.Server, &now)
	}
	return nil
}

// moveSource returns the server that a chunk is moving away from, or "".
func (m *Manager) moveSource(id lcfs.ChunkID) lcfs.ServerID {
	from, _ := m.origins.Load(id)
	s, _ := from.(lcfs.ServerID)
	return s
}

// eraseSurplus erases a chunk's replica on a server, once the other replicas are proven.
func (m *Manager) eraseSurplus(c *state.Chunk, id lcfs.ServerID, now *survey) error {
	proven, err := m.proveOtherReplicas(c, id, now)
	if err != nil {
		return err
	}
	epoch := c.Replica(id).Epoch
	var cmd state.Command = &state.TrimReplica{Chunk: c.ID, Server: id, Epoch: epoch, Proven: proofsOf(proven)}
	if !c.Coded() { // older masters know only this command
		erase := &state.EraseReplica{Chunk: c.ID, Server: id, Epoch: epoch}
		for _, p := range proven {
			erase.Proven = append(erase.Proven, p.Server)
		}
		cmd = erase
	}
	_, err = m.term.Propose(cmd)
	m.term.Wake()
	return err
}

// proveOtherReplicas has servers other than id prove that their disks hold a chunk, until the
// proven replicas have the full margin. Without those proofs the state lets no replica go. If the
// last whole replica is to go, the leader also decodes leaves from the shards.
func (m *Manager) proveOtherReplicas(c *state.Chunk, id lcfs.ServerID, now *survey) ([]state.Replica, error) {
	const op = "prove replicas"
	var proven []state.Replica
	enough := func() bool {
		leaving := m.Draining() // the drain may have begun meanwhile
		return c.Margin(func(p *state.Replica) bool { return p.Server != leaving && slices.Contains(proven, *p) }) >=
			now.Asks(c.Rule())-1
	}
	for _, p := range c.Replicas {
		if p.Server == id || p.State != state.ReplicaGood || !now.Counts(&p) || enough() {
			continue
		}
		if err := m.servers.Prove(c, p, wire.LeavesProven); err != nil {
			m.log.Warn("replica not proven", "chunk", c.ID, "server", p.Server, "err", err)
		} else {
			proven = append(proven, p)
		}
	}
	if !enough() {
		return nil, lcfs.Errorf(op, lcfs.Unavailable, "too few other servers have shown that they hold the chunk")
	}
	isWhole := func(p state.Replica) bool { return p.Shard == erasure.Whole }
	if p := c.Replica(id); isWhole(*p) && p.State == state.ReplicaGood && !slices.ContainsFunc(proven, isWhole) {
		if err := m.servers.CheckDecoding(c, proven); err != nil {
			if now.unsettled != "" {
				return nil, err // c may be outdated: after a restore, a shard may be a whole replica
			}
			return nil, m.converter.noteParityFault(c.ID, err)
		}
	}
	return proven, nil
}

func proofsOf(proven []state.Replica) (list []state.Proof) {
	for _, p := range proven {
		list = append(list, state.Proof{Server: p.Server, Epoch: p.Epoch})
	}
	return list
}
