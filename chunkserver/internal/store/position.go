package store

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/wait"
)

// saveEvery is the shortest time between two writes of the position.
const saveEvery = 2 * time.Second

// Position is the position of the masters' log at the leader's last order, kept for later leaders.
// Only masters interpret the bytes. The position is written only while replicas are written, so
// that an idle disk stays idle. Position is safe for concurrent use.
type Position struct {
	active atomic.Bool // a replica was synced since the position was last written
	saving wait.Mutex  // held while the position is written
	mu     sync.Mutex
	newest []byte // guarded by mu; never changed
}

// open takes the latest position that any disk has. A position is only evidence, so a server starts
// without one that cannot be read.
func (p *Position) open(s *Store) {
	contents, err := s.readNotes(positionFile)
	if err != nil {
		s.cfg.Log.Warn("cannot read how far the masters had come", "err", err)
	}
	if len(contents) > 0 {
		p.newest = slices.MaxFunc(contents, s.cfg.ComparePositions)
		s.notes.Store(positionFile, p.newest) // for the disks that lack it
	}
}

// Get returns the last value of Set or, after a restart, the last saved value. It returns nil if
// there is none.
func (p *Position) Get() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.newest
}

// Set stores b. The caller must not change b afterwards.
func (p *Position) Set(b []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.newest = b
}

// savePeriodically writes the newest position every few seconds, until the store is closed.
func (p *Position) savePeriodically(s *Store) {
	tick := s.cfg.Loops.NewTicker(saveEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.stop:
			return
		}
		if p.active.Swap(false) {
			p.save(s)
		}
	}
}

// noteCopy comes before a copy takes its place. For a shard, the position is written at once: the
// whole replicas go next, and masters that forget this must hear of it, or they adopt no shards.
func (p *Position) noteCopy(r *Replica) {
	if r.IsShard() {
		p.save(r.store)
	}
	p.active.Store(true)
}

// SavePosition writes the newest position now.
func (s *Store) SavePosition() { s.Position.save(s) }

func (p *Position) save(s *Store) {
	p.saving.Lock()
	defer p.saving.Unlock()
	b := p.Get()
	if len(b) == 0 {
		return
	}
	if err := s.SaveNote(positionFile, b); err != nil {
		s.cfg.Log.Warn("cannot note how far the masters have come", "err", err)
	}
}
