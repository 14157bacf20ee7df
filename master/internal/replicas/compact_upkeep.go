package replicas

import (
	"iter"
	"maps"
	"time"

	"lcfs/internal/upkeep"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// firstSetback is the pause after the first failure. Each further one is four times as long.
const firstSetback = time.Minute

// setbacks has the work that the mounts have failed to do, and leaves it out for longer and longer.
type setbacks[K comparable] map[K]setback

type setback struct {
	until time.Time
	pause time.Duration
}

func (s setbacks[K]) isWaiting(k K) bool { return time.Now().Before(s[k].until) }

func (s setbacks[K]) postpone(k K) {
	pause := max(firstSetback, 4*s[k].pause)
	s[k] = setback{time.Now().Add(pause), pause}
}

func (s setbacks[K]) forgetOld() {
	maps.DeleteFunc(s, func(_ K, b setback) bool { return time.Since(b.until) > max(b.pause, 24*time.Hour) })
}

// hasRoomForUpkeep reports whether bytes may move although nothing needs their room yet. They may
// be stored twice for weeks, which must not cost a snapshot.
func (c *compactor) hasRoomForUpkeep() bool {
	room := c.m.countRoom(crowdedMargin)
	return !c.lacksSpace() && !room.isShort() && room.givesAllReplicas()
}

// allowMoreRoom lets a mount sort the bytes of a compaction into several chunks, and join the runs
// that it would only move in part.
func allowMoreRoom(r *wire.Compact) { r.Rest = uint32(upkeep.Resting) }

func bytesOf(c *state.Chunk) upkeep.Chunk {
	return upkeep.Chunk{Length: int64(c.Length), Live: c.Live, Kept: c.Kept}
}

func isFinal(c *state.Chunk) bool { return c.State == state.ChunkClosed && c.Synced >= c.Length }

// movePays applies the rule of package upkeep to a chunk.
func (m *Manager) movePays(c *state.Chunk) bool {
	return isFinal(c) && bytesOf(c).MovePays() && bytesOf(m.withOverhead(c)).MovePays()
}

// withOverhead returns a copy of a chunk whose Live includes the overhead of sealing, which a move
// cannot save. Without that, a chunk of tiny files would be mostly garbage after each move.
func (m *Manager) withOverhead(c *state.Chunk) *state.Chunk {
	var extents int64
	for after, more := (state.Window{}), true; more && !m.term.Over(); {
		m.term.View(func(v *state.View) {
			var n int64
			n, after, more = v.CountExtentsInChunk(c.ID, after)
			extents += n
		})
	}
	sealed := *c
	sealed.Live = max(c.Live, min(c.Live+overheadOf(c.Live, extents), int64(c.Length)))
	return &sealed
}

// overheadOf estimates the bytes that a chunk needs beyond the weight of its extents.
func overheadOf(bytes, extents int64) int64 {
	return lcfs.ChunkHeaderSize + (extents+bytes/lcfs.BlockSize)*lcfs.BlockOverhead
}

// windowsUsing yields the windows with bytes in a chunk, outside the state's lock.
func (m *Manager) windowsUsing(id lcfs.ChunkID) iter.Seq[state.Window] {
	return func(yield func(state.Window) bool) {
		for after, more := (state.Window{}), true; more && !m.term.Over(); {
			var page []state.Window
			m.term.View(func(v *state.View) { page = v.WindowsUsingChunk(id, after, state.MaxList) })
			more = len(page) == state.MaxList
			for _, after = range page {
				if !yield(after) {
					return
				}
			}
		}
	}
}

// eachExtent calls f for the extents of a window, and reports whether f has always returned true.
func (m *Manager) eachExtent(w state.Window, f func(*state.View, *meta.Extent) bool) (isComplete bool) {
	isComplete = true
	for from, more := int64(0), true; more && isComplete; {
		m.term.View(func(v *state.View) {
			var page []meta.Extent
			page, more = v.Extents(w.Ino, w.Index, from)
			for i := 0; i < len(page) && isComplete; i++ {
				isComplete, from = f(v, &page[i]), page[i].Off+1
			}
		})
	}
	return isComplete
}

// emptyChunks asks for one request after another, until the chunks have no live bytes. It reports
// whether they have none.
func (c *compactor) emptyChunks(chunks []lcfs.ChunkID, ask func(*wire.Compact) bool, mustStop func() bool) bool {
	for !c.m.term.Over() && !mustStop() {
		asks := c.buildRequest(chunks)
		if len(asks.Windows) == 0 {
			return true
		}
		if !ask(asks) || !c.awaitEmptied(chunks, asks, ask, mustStop) {
			break
		}
	}
	return false
}
