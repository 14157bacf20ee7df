package store

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
)

// saveEvery is the shortest time between two writes of the position.
const saveEvery = 2 * time.Second

// Position is the position of the masters' log at the leader's last order, kept for later leaders.
// Only masters interpret the bytes. The position is written only while replicas are written, so
// that an idle disk stays idle. Position is safe for concurrent use.
type Position struct {
	active atomic.Bool // a replica was synced since the position was last written
	saving sync.Mutex  // held while the position is written
	mu     sync.Mutex
	newest []byte // guarded by mu; never changed
	saved  []byte // guarded by mu
}

func (p *Position) open(d *disk) error {
	b, err := os.ReadFile(d.path(positionFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return lcfs.E("open disk", lcfs.KindOf(err), err)
	}
	p.newest, p.saved = b, b
	return nil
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
func (p *Position) savePeriodically(s *Store, d *disk) {
	tick := time.NewTicker(saveEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.stop:
			return
		}
		if !d.failed.Load() && p.active.Swap(false) {
			p.save(s, d)
		}
	}
}

// noteCopy comes before a copy takes its place. For a shard, the position is written at once: the
// whole replicas go next, and masters that forget this must hear of it, or they adopt no shards.
func (p *Position) noteCopy(r *Replica) {
	if d := r.store.disks[0]; r.IsShard() && !d.failed.Load() && !d.isHanging() {
		p.save(r.store, d)
	}
	p.active.Store(true)
}

func (p *Position) save(s *Store, d *disk) {
	p.saving.Lock()
	defer p.saving.Unlock()
	p.mu.Lock()
	b, old := p.newest, p.saved
	p.mu.Unlock()
	if bytes.Equal(b, old) {
		return
	}
	if err := s.noteWriteResult(d, replaceFile(d.path("tmp"), d.dir, positionFile, b, time.Time{})); err != nil {
		s.cfg.Log.Warn("cannot note how far the masters have come", "disk", d.dir, "err", err)
		return
	}
	p.mu.Lock()
	p.saved = b
	p.mu.Unlock()
}
