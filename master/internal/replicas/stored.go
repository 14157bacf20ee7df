package replicas

import (
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
)

const (
	storedWait  = 200 * time.Millisecond // for a new count, before a status takes the last one
	storedShare = 100                    // a count is followed by a pause of so many times its duration
	quickCount  = 5 * time.Millisecond   // a count that took less needs no pause
)

// storedCache has the last count of the stored bytes.
type storedCache struct {
	isQuick atomic.Bool

	mu    sync.Mutex
	last  *status.Stored
	index uint64        // of the state when that count began
	until time.Time     // no count begins before
	next  chan struct{} // closed when the running count ends; nil: none runs
}

// Stored says what the bytes of all chunks are for. In a large cluster the figures may be minutes
// old, and they are nil until the first count has ended.
func (m *Manager) Stored() *status.Stored {
	s := &m.stored
	if next := m.beginCount(); next != nil {
		select {
		case <-next:
		case <-time.After(storedWait):
		}
	}
	s.mu.Lock()
	last := s.last
	s.mu.Unlock()
	if last == nil {
		return nil
	}
	return new(m.addQuarantine(*last))
}

// beginCount begins a count if one is due, and returns storedCache.next.
func (m *Manager) beginCount() <-chan struct{} {
	var index uint64
	m.term.View(func(v *state.View) { index = v.AppliedIndex() })
	s := &m.stored
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil && index != s.index && !time.Now().Before(s.until) {
		s.next = make(chan struct{})
		m.term.Go(func() { s.refresh(m, index) })
	}
	return s.next
}

// keepStoredRecent counts unasked, unless a count is so quick that a status can wait for it.
func (m *Manager) keepStoredRecent() {
	if !m.stored.isQuick.Load() {
		m.beginCount()
	}
}

func (m *Manager) addQuarantine(sum status.Stored) status.Stored {
	for _, s := range m.servers.ListServers() {
		sum.Quarantine += int64(s.Usage.GetQuarantined())
	}
	return sum
}

func (s *storedCache) refresh(m *Manager, index uint64) {
	began := time.Now()
	counted := m.countStored()
	s.mu.Lock()
	defer s.mu.Unlock()
	took := time.Since(began)
	s.isQuick.Store(took < storedWait/4)
	if took > quickCount {
		s.until = time.Now().Add(storedShare * took)
	}
	if !m.term.Over() { // or the count is incomplete
		s.last, s.index = &counted, index
	}
	close(s.next)
	s.next = nil
}

func (m *Manager) countStored() (sum status.Stored) {
	m.eachChunk(func(c *state.Chunk) {
		length := int64(c.Length)
		sum.Total += length
		for _, r := range c.Replicas {
			if r.State != state.ReplicaCopying {
				sum.OnDisks += int64(c.Size(r.Shard))
			}
		}
		switch {
		case c.State == state.ChunkDoomed:
			sum.Erasing += length
		case c.IsHeld():
			sum.Backups += length
		default:
			files, snapshots, garbage := splitChunk(c)
			sum.Files, sum.Snapshots, sum.Garbage = sum.Files+files, sum.Snapshots+snapshots, sum.Garbage+garbage
		}
	})
	return sum
}

// splitChunk divides the length of a chunk. Files and snapshots bear the overhead of their blocks.
func splitChunk(c *state.Chunk) (files, snapshots, garbage int64) {
	garbage = int64(c.Length)
	take := func(bytes int64) int64 {
		if bytes > 0 {
			bytes = min(bytes+overheadOf(bytes, 1), garbage)
		}
		garbage -= bytes
		return bytes
	}
	files = take(c.Live)
	snapshots = take(c.Kept)
	return files, snapshots, garbage
}

// eachChunk calls f for all chunks, outside the state's lock.
func (m *Manager) eachChunk(f func(*state.Chunk)) { m.eachChunkOf(listOfAllChunks(), f) }

func (m *Manager) eachChunkOf(list chunkList, f func(*state.Chunk)) {
	for scan := (chunkScan{lists: []chunkList{list}}); !scan.isOver() && !m.term.Over(); {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page, _ = scan.nextPage(v, term.PageSize) })
		for i := range page {
			f(&page[i])
		}
	}
}
