package replicas

import (
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Snapshots is the interface to the snapshots, which hold bytes that no file has any more.
type Snapshots interface {
	// Yield has snapshots dropped for lack of space, and reports whether space may become free
	// soon.
	Yield() bool
}

// spare returns the free bytes that a server should have beyond its reservations. With less,
// snapshots are dropped; the spare bytes take the programs' writes in the meantime.
func spare(capacity uint64) int64 {
	return 2*lcfs.MaxChunkSize + int64(min(capacity/nearlyFull, 16<<30))
}

// LowOnSpace reports whether so many chunkservers are nearly full that new chunks could soon
// find no room.
func (m *Manager) LowOnSpace() bool {
	known := m.servers.ListServers()
	full, others := 0, 0
	for _, s := range m.Candidates() {
		if u := known[s.ID].Usage; u != nil && s.Free < spare(u.Capacity) {
			full++
		} else {
			others++
		}
	}
	return full > 0 && others < m.serversNeeded()
}

// Erasing reports whether any attached chunkserver still has replicas to erase.
func (m *Manager) Erasing() (yes bool) {
	for id := range m.servers.Streams() {
		m.term.View(func(v *state.View) { yes = yes || len(v.Erases(id, 0, 1)) > 0 })
	}
	return yes
}

// Pinned returns the bytes of garbage in chunks that would be worth compacting without the
// scheduled snapshots: see pins.
func (m *Manager) Pinned() int64 { return m.pinned.Load() }

// pins says how snapshots limit compaction. If a chunk was closed before a snapshot was taken, the
// snapshot has its files, too. Resealing them elsewhere would store them twice as long as the
// snapshot exists.
type pins struct{ stays, goes int64 } // the times of the newest manual snapshot, and of the newest other one

// wins reports whether compacting a chunk frees space now, and whether it does later, once the
// scheduled snapshots are gone. If space is tight, now requires that the space is freed at once.
// Bytes that a snapshot holds stay in place, and so does their chunk.
func (p pins) wins(c *state.Chunk, tight bool) (now, later bool) {
	later = c.Changed > p.stays
	return later && c.Kept == 0 && (!tight || c.Changed > p.goes), later
}

func (m *Manager) pins() (p pins) {
	m.term.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if !s.Manual() || s.Going {
				p.goes = s.Taken
			} else {
				p.stays = s.Taken
			}
		}
	})
	return p
}

// refusal turns the error for a new chunk into Busy, which the mount does not pass on to programs,
// if servers or space may be available soon.
func (m *Manager) refusal(op string, err error) error {
	kind := lcfs.KindOf(err)
	if kind == lcfs.Unavailable || kind == lcfs.NoSpace && (m.compactor.makesRoom() || m.snapshots.Yield()) {
		// the master itself is available: retrying on another stream would not help
		kind = lcfs.Busy
	}
	return lcfs.E(op, kind, err)
}
