package replicas

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

const (
	idleAfter = 10 * time.Minute // an open chunk that does not grow for this long is closed
	// a server with less than 1/nearlyFull free erases without a grace period
	nearlyFull    = 20
	eraseEvery    = time.Second
	idleEvery     = 30 * time.Second
	maxUnanswered = 4096 // most chunks examined in one round once the servers have enough orders
)

// Reconcile runs one round of comparing the wanted replicas with the present ones, and gives the
// resulting orders. The leader calls it in a loop, so a lost message, a restart or a new leader
// changes nothing. Calls must not overlap.
func (m *Manager) Reconcile() {
	busy := false
	for _, s := range m.servers.Streams() {
		busy = busy || s.Copying() > 0
	}
	m.rate.takeSample(time.Now(), busy)
	m.finalizeReplicas()
	if now := time.Now(); now.After(m.erases) { // eraseGarbage scans all erase orders, also those not due yet
		pause := eraseEvery
		if m.eraseGarbage() {
			pause = 0
		}
		m.erases = now.Add(max(pause, lookShare*time.Since(now)))
	}
	m.repair.runRound()
	if time.Since(m.looked) >= idleEvery {
		m.looked = time.Now()
		m.idle = m.closeIdleChunks(m.idle)
	}
}

// finalizeReplicas has the replicas of closed chunks brought to their final length and verified.
func (m *Manager) finalizeReplicas() {
	streams := m.servers.Streams()
	if len(streams) == 0 {
		return
	}
	room, seen := true, 0
	for after, more := lcfs.ChunkID(0), true; more && (room || seen < maxUnanswered) && !m.term.Over(); {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page = v.UnfinalizedChunks(after, term.PageSize) })
		more = len(page) == term.PageSize
		seen += len(page)
		for i := range page {
			c := &page[i]
			after = c.ID
			for _, r := range c.Replicas {
				if s := streams[r.Server]; s != nil && r.State == state.ReplicaWriting {
					room = s.Finalize(c, r.Epoch) && room
				}
			}
		}
	}
}

// eraseGarbage has garbage replicas deleted after a grace period, in which mounts may still read
// them. There is no grace period if the chunk is empty or space is low, and a short one while
// somebody waits for the space. eraseGarbage reports whether space is low.
func (m *Manager) eraseGarbage() (short bool) {
	known, grace := m.servers.ListServers(), m.shortGrace.Load()
	isDue := func(c *state.Chunk) bool {
		isAwaited := grace != nil && c.State == state.ChunkDoomed
		return c.Length == 0 || (isAwaited && m.term.Now().Sub(time.Unix(0, c.Changed)) >= *grace)
	}
	short = m.isTight() || m.shareDemand.wasRefusedRecently(time.Now())
	for id, s := range m.servers.Streams() {
		usage := known[id].Usage
		now := time.Now().UnixNano()
		hurry := short || usage != nil && usage.Free < usage.Capacity/nearlyFull
		for after, more := lcfs.ChunkID(0), true; more && !m.term.Over(); {
			var due []state.EraseOrder
			m.term.View(func(v *state.View) {
				page := v.EraseOrders(id, after, term.PageSize)
				more = len(page) == term.PageSize
				for _, e := range page {
					after = e.Chunk
					if hurry || e.After <= now {
						due = append(due, e)
					} else if c, ok := v.Chunk(e.Chunk); ok && isDue(&c) {
						due = append(due, e)
					}
				}
			})
			for _, e := range due {
				more = s.Erase(&e, grace != nil) && more
			}
		}
	}
	return short
}

// idleness records since when a chunk has had its length.
type idleness struct {
	length uint32
	since  time.Time
}

// closeIdleChunks closes open chunks that have not grown for idleAfter, so that they can be
// verified and copied.
func (m *Manager) closeIdleChunks(before map[lcfs.ChunkID]idleness) map[lcfs.ChunkID]idleness {
	now := map[lcfs.ChunkID]idleness{}
	for last, more := (state.Chunk{}), true; more && !m.term.Over(); {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page = v.OpenChunks(last.Session, last.ID, term.PageSize) })
		more = len(page) == term.PageSize
		for _, c := range page {
			last = c
			was, ok := before[c.ID]
			if !ok || was.length != c.Length {
				was = idleness{c.Length, time.Now()}
			}
			if time.Since(was.since) < idleAfter {
				now[c.ID] = was
			} else if _, err := m.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
				m.log.Warn("idle chunk not closed", "chunk", c.ID, "err", err)
			}
		}
	}
	return now
}
