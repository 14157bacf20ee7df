package replicas

import (
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

// roomLate is how long programs wait for room while none becomes free.
const roomLate = 10 * time.Second

// demand is that of programs for which there is no room.
type demand struct {
	mu   sync.Mutex
	last time.Time // when there was no room for a chunk
	free uint64    // bytes on all chunkservers then
	hope bool      // more was about to come then
	grew time.Time // when there was more than the time before, or hope began
}

// hopes notes how much room there is and whether more is about to come, and reports whether
// programs should wait for that. If for long it does not come, they should not.
func (d *demand) hopes(free uint64, comes bool, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if free > d.free || !d.hope || now.Sub(d.last) > roomLate {
		d.grew = now
	}
	d.free, d.hope, d.last = free, comes, now
	return comes && now.Sub(d.grew) < roomLate
}

// nears notes that there will be more room soon.
func (d *demand) nears(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.grew = now
}

// lately reports whether there was no room for a chunk lately.
func (d *demand) lately(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.last) < roomLate
}

// makesRoom is called when there is no room for a chunk. It has deleted bytes erased at once, and
// reports whether programs should wait for that.
func (c *compactor) makesRoom() bool {
	select {
	case c.refused <- struct{}{}:
	default:
	}
	c.k.term.Wake()
	var free uint64
	for _, s := range c.k.servers.ListServers() {
		if s.Here && s.Usage != nil {
			free += s.Usage.Free
		}
	}
	return c.demand.hopes(free, c.k.Erasing() || c.gain.enough(c), time.Now())
}

// gain is whether compaction can make room for a chunk, as the state was lately.
type gain struct {
	mu    sync.Mutex // held while the state is read: others want to know the same
	yes   bool
	until time.Time
}

// enough looks again unless it has just done so. The answer follows from the state alone, not from
// what compaction is doing.
func (g *gain) enough(c *compactor) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if began := time.Now(); began.After(g.until) {
		free := freeOnEach(c.k.Candidates(), c.k.term.Cluster().Settings.MinReplicas)
		g.yes = c.canGain(lcfs.MaxChunkSize - free)
		g.until = time.Now().Add(lookShare * time.Since(began))
	}
	return g.yes
}

// canGain reports whether so many dead bytes lie in chunks that can be emptied, one after the
// other: there is room to move what is left in one of them.
func (c *compactor) canGain(bytes int64) bool {
	k, t := c.k, chunkScan{}
	k.term.View(func(v *state.View) { t = withDead(v, true) })
	pins, room, begins := k.pins(), c.roomToMove(), false
	for n := 0; n < noPages && !t.over() && !k.term.Over(); n++ {
		var page []state.Chunk
		k.term.View(func(v *state.View) { page, _ = t.next(v, term.PageSize) })
		for i := range page {
			chunk := &page[i]
			if wins, _ := pins.wins(chunk, true); wins && worthwhile(chunk, true) {
				bytes -= chunk.Dead()
				begins = begins || chunk.Live <= room
			}
		}
		if begins && bytes <= 0 {
			return true
		}
	}
	return false
}
