package replicas

import (
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	maxTrims  = 256 // most chunks that wait for a trimmer
	trimmers  = 8   // chunks that are trimmed at once
	maxProofs = 4   // under way on one server; each of its disks reads one at a time
)

// trimQueue queues the chunks that have a surplus replica. If the queue is full, the next scan of
// repair offers the chunk again.
type trimQueue chan lcfs.ChunkID

func (t trimQueue) offer(id lcfs.ChunkID) {
	select {
	case t <- id:
	default:
	}
}

func (m *Manager) startTrimmers() {
	for range trimmers {
		m.term.Go(m.runTrimmer)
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
	if _, busy := m.trimming.LoadOrStore(id, true); busy {
		return nil // a further surplus is offered again
	}
	defer m.trimming.Delete(id)
	if _, busy := m.converter.chunks.Load(id); busy || m.converter.faults.has(id) {
		return nil // the conversion trims the chunk, now or later
	}
	c, now := m.readChunk(id), m.recentSurvey()
	if now.changing {
		return nil // the state would refuse; the next scan offers the chunk again
	}
	step := now.planStep(&c, placement.Facts{From: m.moveSource(id), NeedOnly: true})
	if step.Need != placement.Trimming {
		return nil
	}
	if err := m.eraseSurplus(&c, step.Server, &now); err != nil {
		return err
	}
	m.recovery.noteStep(time.Now())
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
	if !c.Coded() {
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
	enough := func(list []state.Replica) bool {
		leaving := m.Draining() // the drain may have begun meanwhile
		return c.Margin(func(p *state.Replica) bool { return p.Server != leaving && slices.Contains(list, *p) }) >=
			now.Asks(c.Rule())-1
	}
	var proven []state.Replica
	others := slices.DeleteFunc(slices.Clone(c.Replicas), func(p state.Replica) bool {
		return p.Server == id || p.State != state.ReplicaGood || !now.Counts(&p)
	})
	for len(others) > 0 && !enough(proven) {
		n := 1 // as many as suffice if none fails
		for n < len(others) && !enough(slices.Concat(proven, others[:n])) {
			n++
		}
		proven, others = append(proven, m.proveAtOnce(c, others[:n], wire.LeavesProven)...), others[n:]
	}
	if !enough(proven) {
		return nil, lcfs.Errorf(op, lcfs.Unavailable, "too few other servers have shown that they hold the chunk")
	}
	isWhole := func(p state.Replica) bool { return p.Shard == erasure.Whole }
	if p := c.Replica(id); isWhole(*p) && p.State == state.ReplicaGood && !slices.ContainsFunc(proven, isWhole) {
		if err := m.servers.CheckDecoding(c, proven); err != nil {
			if now.unsettled != "" {
				return nil, err // c may be outdated: after a restore, a shard may be a whole replica
			}
			if lcfs.KindOf(err) == lcfs.Corrupt && len(m.proveAtOnce(c, proven, wire.LeavesAnew)) < len(proven) {
				return nil, err // a shard may have rotted since its last check; its server now reports that
			}
			return nil, m.converter.noteParityFault(c.ID, err)
		}
	}
	return proven, nil
}

// proveAtOnce asks for the proofs of several replicas in parallel, and returns the proven ones.
func (m *Manager) proveAtOnce(c *state.Chunk, list []state.Replica, which uint32) (proven []state.Replica) {
	ok := make([]bool, len(list))
	var wg sync.WaitGroup
	for i, p := range list {
		wg.Go(func() { ok[i] = m.proveReplica(c, p, which) })
	}
	wg.Wait()
	for i, p := range list {
		if ok[i] {
			proven = append(proven, p)
		}
	}
	return proven
}

// proveReplica waits until the server has fewer than maxProofs under way, and asks for one more.
func (m *Manager) proveReplica(c *state.Chunk, p state.Replica, which uint32) bool {
	entry, _ := m.proving.LoadOrStore(p.Server, make(chan struct{}, maxProofs))
	slots := entry.(chan struct{})
	slots <- struct{}{} // the proofs that hold the slots end with the term
	defer func() { <-slots }()
	if err := m.servers.Prove(c, p, which); err != nil {
		m.log.Warn("replica not proven", "chunk", c.ID, "server", p.Server, "err", err)
		return false
	}
	return true
}

func proofsOf(proven []state.Replica) (list []state.Proof) {
	for _, p := range proven {
		list = append(list, state.Proof{Server: p.Server, Epoch: p.Epoch})
	}
	return list
}
