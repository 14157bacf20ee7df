package replicas

import (
	"math/bits"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/erasure"
	"lcfs/pkg/wait"
)

// The pause between two counts: at least so long, and so many times the duration of a count.
const (
	busyCount, busyShare = time.Second, 10
	idleCount, idleShare = 5 * time.Second, 100
)

// census sums up the forms of all chunks.
type census struct {
	status.Coding
	policy       codingPolicy
	unfreed      uint64 // further bytes on the disks if all chunks were whole
	moreReplicas uint64 // replicas beyond those that the state's counters suggest
}

// runCensus takes a census now and then, until the term ends.
func (v *converter) runCensus() {
	for {
		began, now := time.Now(), v.m.takeSurvey()
		n := v.m.takeCensus(&now, v.m.currentCodingPolicy(&now))
		v.census.Store(n)
		pause := max(idleCount, idleShare*time.Since(began))
		if n.Left > 0 {
			wait.Wake(v.due)
		}
		if n.Left > 0 && !v.idle.Load() {
			pause = max(busyCount, busyShare*time.Since(began))
		}
		select {
		case <-v.m.term.Done():
			return
		case <-v.changed:
			wait.Wake(v.due)
		case <-v.m.term.Loops().After(pause):
		}
	}
}

// eachConvertibleChunk calls f for the chunks whose form may have to change, until f returns false.
func (m *Manager) eachConvertibleChunk(p *codingPolicy, f func(*state.Chunk) bool) {
	scan := chunkScan{lists: []chunkList{listOfClass(byCode, state.ClassCoded)}}
	if p.on {
		scan = chunkScan{lists: []chunkList{listOfAllChunks()}}
	}
	for !scan.isOver() && !m.term.Over() {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page, _ = scan.nextPage(v, term.PageSize) })
		for i := range page {
			if c := &page[i]; c.State != state.ChunkDoomed && c.Length > 0 && !f(c) {
				return
			}
		}
	}
}

func (m *Manager) takeCensus(now *survey, p codingPolicy) *census {
	n := &census{Coding: status.Coding{Counted: true}, policy: p}
	m.eachConvertibleChunk(&p, func(c *state.Chunk) bool {
		n.add(c, now)
		return true
	})
	return n
}

func (n *census) add(c *state.Chunk, now *survey) {
	length := uint64(c.Length)
	var wholes, shards, stored, seen uint64 // seen has a bit for each shard
	for i := range c.Replicas {
		if p := &c.Replicas[i]; p.Has() && now.alive[p.Server] {
			if stored += uint64(c.Size(p.Shard)); p.Shard == erasure.Whole {
				wholes++
			} else {
				shards, seen = shards+1, seen|1<<p.Shard
			}
		}
	}
	if !c.Coded() || shards == 0 && wholes > 0 { // a shard on a dead server, or in erasure, keeps the code
		n.addUncoded(c)
		return
	}
	replicas := now.Asks(c.Rule())
	replicated := length * uint64(replicas)
	n.unfreed += replicated - min(replicated, stored)
	n.moreReplicas += shards - min(shards, uint64(c.Code.Parity)+1)
	twice := shards > uint64(bits.OnesCount64(seen))
	if wholes > 0 || twice || !n.policy.on || int(c.Code.Parity) != replicas-1 ||
		now.planStep(c, placement.Facts{NeedOnly: true}).Need == placement.Conversion { // a zone has too many shards
		n.Left += length
	}
	if wholes == 0 {
		stored = length + uint64(c.Code.Parity)*uint64(c.Code.Span(c.Length)) // even if a server is away
		n.Chunks++
		n.Bytes += length
		n.Stored += stored
		n.Freed += replicated - min(replicated, stored)
	}
}

func (n *census) addUncoded(c *state.Chunk) {
	if !n.policy.on || c.IsHeld() {
		return
	}
	why := n.policy.whyUncoded(c)
	if why == "" {
		n.Left += uint64(c.Length)
		return
	}
	i := slices.IndexFunc(n.Uncoded, func(u status.Uncoded) bool { return u.Why == why })
	if i < 0 {
		i, n.Uncoded = len(n.Uncoded), append(n.Uncoded, status.Uncoded{Why: why})
	}
	n.Uncoded[i].Chunks++
	n.Uncoded[i].Bytes += uint64(c.Length)
}
