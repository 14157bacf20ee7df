package replicas

import (
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// roomLate is how long programs wait for space while none becomes free.
const roomLate = 10 * time.Second

// spaceDemand tracks programs that wait for disk space.
type spaceDemand struct {
	mu   sync.Mutex
	last time.Time // when a new chunk last found no room
	free uint64    // free bytes on the full chunkservers at that time
	hope bool      // more space was expected at that time
	grew time.Time // when the free space last grew, or the expectation began

	refused [lcfs.MaxReplicas + 1]time.Time // for each number of replicas: when such a chunk was last refused
}

// noteRefusal records that a new chunk with so many replicas has found no servers.
func (d *spaceDemand) noteRefusal(replicas int, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refused[replicas] = now
}

// mostReplicasRefused returns the most replicas that a recently refused chunk has wanted, or 0.
func (d *spaceDemand) mostReplicasRefused(now time.Time) (replicas int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for n, at := range d.refused {
		if now.Sub(at) < roomLate {
			replicas = n
		}
	}
	return replicas
}

// serversNeeded returns how many chunkservers must have room, so that programs can write: the
// setting, or more while programs wait in a project that asks for more.
func (m *Manager) serversNeeded() int {
	return max(int(m.term.Cluster().Settings.Replicas), m.compactor.demand.mostReplicasRefused(time.Now()))
}

// shouldWait records the free space and whether more is expected, and reports whether programs
// should wait for it. They should not if the space has not grown for roomLate.
func (d *spaceDemand) shouldWait(free uint64, comes bool, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if free > d.free || !d.hope || now.Sub(d.last) > roomLate {
		d.grew = now
	}
	d.free, d.hope, d.last = free, comes, now
	return comes && now.Sub(d.grew) < roomLate
}

// noteProgress records progress towards more free space.
func (d *spaceDemand) noteProgress(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.grew = now
}

// wasRefusedRecently reports whether a new chunk recently found no room.
func (d *spaceDemand) wasRefusedRecently(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.last) < roomLate
}

// lastRefusal returns when a new chunk last found no room.
func (d *spaceDemand) lastRefusal() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last
}

// tryToMakeRoom is called when a new chunk finds no room. It starts erasing and compacting at once,
// and reports whether programs should wait for the result. Only the full servers count: programs
// may go on deleting and writing on the others.
func (c *compactor) tryToMakeRoom() bool {
	wait.Wake(c.refused)
	c.m.term.Wake()
	wait.Wake(c.m.holds.due)
	var free uint64
	known, erasing := c.m.servers.ListServers(), c.m.holdsChunksForBackups()
	for _, s := range c.m.Candidates() {
		if s.Doubt < placement.Suspect && !s.Broken && s.Free < lcfs.MaxChunkSize {
			free += known[s.ID].Usage.GetFree()
			c.m.term.View(func(v *state.View) { erasing = erasing || len(v.EraseOrders(s.ID, 0, 1)) > 0 })
		}
	}
	return c.demand.shouldWait(free, erasing || c.gain.canMakeRoom(c), time.Now())
}

// gainCache caches whether compaction can make room for a new chunk.
type gainCache struct {
	mu    sync.Mutex // held while the state is read, so concurrent callers share the answer
	yes   bool
	until time.Time
}

// canMakeRoom reports whether compaction can make room for a new chunk; it reuses a recent answer.
// The answer depends on the state alone, not on what the compactor is doing.
func (g *gainCache) canMakeRoom(c *compactor) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if began := time.Now(); began.After(g.until) {
		working := slices.DeleteFunc(c.m.Candidates(), func(s placement.Server) bool { return s.Broken })
		free := largestChunkThatFits(working, uint8(c.m.serversNeeded()))
		g.yes = c.canFree(lcfs.MaxChunkSize - free)
		g.until = time.Now().Add(lookShare * time.Since(began))
	}
	return g.yes
}

// canFree reports whether compaction can free this many bytes. That takes enough garbage in
// compactable chunks, and room for the live bytes of one of them to start with.
func (c *compactor) canFree(bytes int64) bool {
	m, t, mounted := c.m, chunkScan{}, c.m.mounts.WithWriters()
	m.term.View(func(v *state.View) { t = newGarbageScan(v, true) })
	pins, fits, begins := m.readSnapshotPins(), c.newFitTest(), false
	for n := 0; n < noPages && !t.isOver() && !m.term.Over(); n++ {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page, _ = t.nextPage(v, term.PageSize) })
		for i := range page {
			chunk := &page[i]
			if wins, _ := pins.compactionFrees(chunk); wins && mounted[chunk.Volume] && isWorthCompacting(chunk, true) {
				bytes -= chunk.Dead()
				begins = begins || fits(chunk)
			}
		}
		if begins && bytes <= 0 {
			return true
		}
	}
	return false
}
