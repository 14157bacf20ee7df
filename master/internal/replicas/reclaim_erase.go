package replicas

import (
	"context"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	lookEvery  = 10 * time.Millisecond
	orphanLate = time.Second      // a program may keep a removed file open for ever
	eraseLate  = 10 * time.Second // without progress, beyond the grace
)

// EraseUnused erases the chunks that no file, snapshot or backup needs, without the delay of
// erase-after. No program may read any more. It returns when they are gone, when the chunkservers
// make no progress, or when ctx ends.
func (m *Manager) EraseUnused(ctx context.Context) {
	m.awaitDeletions(ctx)
	m.awaitErasures(ctx, 0)
}

// awaitDeletions waits until the rows of deleted files and snapshots are freed.
func (m *Manager) awaitDeletions(ctx context.Context) {
	m.awaitZero(ctx, orphanLate, func() (orphans int64) {
		m.term.View(func(v *state.View) { orphans = int64(v.Counters().Orphans) })
		return orphans
	})
	m.awaitZero(ctx, eraseLate, func() (progress int64) {
		m.term.View(func(v *state.View) {
			for _, s := range v.Snapshots() {
				if s.Going {
					progress = int64(v.AppliedIndex())
				}
			}
		})
		return progress
	})
}

// awaitErasures has the unused chunks erased once they have been unused for the time grace, and the
// chunkservers' trash emptied.
func (m *Manager) awaitErasures(ctx context.Context, grace time.Duration) {
	m.awaitZero(ctx, eraseLate, func() (unneeded int64) {
		var holds state.Holds
		m.term.View(func(v *state.View) { holds = v.Holds() })
		m.eachChunkOf(listOfClass(byDead, state.ClassHeld), func(c *state.Chunk) {
			if !holds.Keeps(c) {
				unneeded++
				m.BackupsChanged()
			}
		})
		return unneeded
	})
	m.shortGrace.Store(&grace)
	defer m.shortGrace.Store(nil)
	var below lcfs.ChunkID // programs may go on deleting
	m.term.View(func(v *state.View) { below = v.NextChunk() })
	m.awaitZero(ctx, grace+eraseLate, func() int64 {
		m.eraseGarbage()
		return m.countEraseOrders(below)
	})
}

// countEraseOrders counts the orders of the attached chunkservers for the chunks below an id.
func (m *Manager) countEraseOrders(below lcfs.ChunkID) (n int64) {
	for id := range m.servers.Streams() {
		for after, more := lcfs.ChunkID(0), true; more; {
			m.term.View(func(v *state.View) {
				page := v.EraseOrders(id, after, term.PageSize)
				more = len(page) == term.PageSize
				for _, e := range page {
					after = e.Chunk
					if e.Chunk < below {
						n++
					}
				}
			})
		}
	}
	return n
}

// awaitZero waits until left returns 0. It gives up if the number stays the same for the time
// patience.
func (m *Manager) awaitZero(ctx context.Context, patience time.Duration, left func() int64) {
	var last int64
	for changed := time.Now(); time.Since(changed) < patience && !m.term.Over(); {
		began := time.Now()
		switch n := left(); {
		case n == 0:
			return
		case n != last:
			last, changed = n, time.Now()
		}
		m.term.Wake()
		if wait.Sleep(ctx, max(lookEvery, lookShare*time.Since(began))) != nil {
			return
		}
	}
}
