package replicas

import (
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

// roomLate is how long programs wait for space while none becomes free.
const roomLate = 10 * time.Second

// demand tracks programs that wait for disk space.
type demand struct {
	mu   sync.Mutex
	last time.Time // when a new chunk last found no room
	free uint64    // free bytes on all chunkservers at that time
	hope bool      // more space was expected at that time
	grew time.Time // when the free space last grew, or the expectation began
}

// hopes records the free space and whether more is expected, and reports whether programs should
// wait for it. They should not if the space has not grown for roomLate.
func (d *demand) hopes(free uint64, comes bool, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if free > d.free || !d.hope || now.Sub(d.last) > roomLate {
		d.grew = now
	}
	d.free, d.hope, d.last = free, comes, now
	return comes && now.Sub(d.grew) < roomLate
}

// nears records progress towards more free space.
func (d *demand) nears(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.grew = now
}

// lately reports whether a new chunk recently found no room.
func (d *demand) lately(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.last) < roomLate
}

// makesRoom is called when a new chunk finds no room. It starts erasing and compacting at once, and
// reports whether programs should wait for the result.
func (c *compactor) makesRoom() bool {
	select {
	case c.refused <- struct{}{}:
	default:
	}
	c.m.term.Wake()
	var free uint64
	for _, s := range c.m.servers.ListServers() {
		if s.Here && s.Usage != nil {
			free += s.Usage.Free
		}
	}
	return c.demand.hopes(free, c.m.Erasing() || c.gain.enough(c), time.Now())
}

// gain caches whether compaction can make room for a new chunk.
type gain struct {
	mu    sync.Mutex // held while the state is read, so concurrent callers share the answer
	yes   bool
	until time.Time
}

// enough reports whether compaction can make room for a new chunk; it reuses a recent answer. The
// answer depends on the state alone, not on what the compactor is doing.
func (g *gain) enough(c *compactor) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if began := time.Now(); began.After(g.until) {
		free := freeOnEach(c.m.Candidates(), c.m.term.Cluster().Settings.MinReplicas)
		g.yes = c.canGain(lcfs.MaxChunkSize - free)
		g.until = time.Now().Add(lookShare * time.Since(began))
	}
	return g.yes
}

// canGain reports whether compaction can free this many bytes. That takes enough garbage in
// compactable chunks, and room for the live bytes of one of them to start with.
func (c *compactor) canGain(bytes int64) bool {
	m, t := c.m, chunkScan{}
	m.term.View(func(v *state.View) { t = withDead(v, true) })
	pins, fits, begins := m.pins(), c.roomToMove(), false
	for n := 0; n < noPages && !t.over() && !m.term.Over(); n++ {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page, _ = t.next(v, term.PageSize) })
		for i := range page {
			chunk := &page[i]
			if wins, _ := pins.wins(chunk, true); wins && worthwhile(chunk, true) {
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
