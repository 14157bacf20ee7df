package replicas

import (
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Snapshots keep bytes that no file has any more.
type Snapshots interface {
	// Yield has some go because there is no room, and reports whether there will be soon, perhaps.
	Yield() bool
}

// spare is how much room a server should have beside what is promised and kept: less makes
// snapshots go. It is what programs write while they do.
func spare(capacity uint64) int64 {
	return 2*lcfs.MaxChunkSize + int64(min(capacity/nearlyFull, 16<<30))
}

// Short reports whether so many chunkservers run full that new chunks could soon have fewer
// replicas than are wanted, or none.
func (k *Manager) LowOnSpace() bool {
	known := k.servers.ListServers()
	full, others := 0, 0
	for _, s := range k.Candidates() {
		if u := known[s.ID].Usage; u != nil && s.Free < spare(u.Capacity) {
			full++
		} else {
			others++
		}
	}
	return full > 0 && others < int(k.term.Cluster().Settings.Replicas)
}

// Erasing reports whether some chunkserver that is here has still to erase replicas.
func (k *Manager) Erasing() (yes bool) {
	for id := range k.servers.Streams() {
		k.term.View(func(v *state.View) { yes = yes || len(v.Erases(id, 0, 1)) > 0 })
	}
	return yes
}

// Pinned returns how many bytes that nobody needs lie in chunks that are worth emptying, but for
// snapshots that go by themselves: see pins.
func (k *Manager) Pinned() int64 { return k.pinned.Load() }

// pins says what snapshots do to compaction. A chunk that was closed before one was taken has files
// that are in that, too: sealed again elsewhere, they would be there twice for as long as it stays.
type pins struct{ stays, goes int64 } // when the newest was taken that stays, or goes by itself

// wins reports whether it makes room to empty a chunk, now or later: once snapshots have gone that
// go by themselves. With little room there must be some at once. What snapshots have of a chunk
// stays where it is, and with it the chunk.
func (p pins) wins(c *state.Chunk, tight bool) (now, later bool) {
	later = c.Changed > p.stays
	return later && c.Kept == 0 && (!tight || c.Changed > p.goes), later
}

func (k *Manager) pins() (p pins) {
	k.term.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if s.Scheduled || s.Going {
				p.goes = s.Taken
			} else {
				p.stays = s.Taken
			}
		}
	})
	return p
}

// refusal turns the refusal of a new chunk into one that the mount does not pass on to programs, if
// there may be room soon.
func (k *Manager) refusal(op string, err error) error {
	kind := lcfs.KindOf(err)
	if kind == lcfs.Unavailable || kind == lcfs.NoSpace && (k.compactor.makesRoom() || k.snapshots.Yield()) {
		// the master is there: a repetition on another stream would not help
		kind = lcfs.Busy
	}
	return lcfs.E(op, kind, err)
}
