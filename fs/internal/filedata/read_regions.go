package filedata

import (
	"sync"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/wire"
)

// Small files of one directory lie next to each other in a shared chunk. After several blocks of
// one region of the chunk were fetched singly, the whole region is fetched as ciphertext. Later
// reads open their blocks from that copy.
const (
	regionSize  = 1 << 20
	regionAfter = 2         // single fetches before the whole region is fetched
	smallRun    = 128 << 10 // a larger segment is worth a request of its own
	regions     = 64        // regions tracked; random reads in a large file seldom hit one twice
)

// regionCounts counts the recent requests for each of a few regions.
type regionCounts struct {
	mu    sync.Mutex
	asked [regions]struct { // guarded by mu
		blockKey
		times int
		last  uint64
	}
	clock uint64 // guarded by mu
}

// countAndCheckHot counts a request for a region and reports whether the region is worth fetching
// whole.
func (a *regionCounts) countAndCheckHot(k blockKey) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock++
	oldest := &a.asked[0]
	for i := range a.asked {
		r := &a.asked[i]
		if r.blockKey == k && r.times > 0 {
			r.times, r.last = r.times+1, a.clock
			return r.times > regionAfter
		}
		if r.last < oldest.last {
			oldest = r
		}
	}
	oldest.blockKey, oldest.times, oldest.last = k, 1, a.clock
	return false
}

// loadFromRegion fills a segment from the ciphertext of its region, if the region is cached or
// worth fetching. Otherwise, or if the blocks do not open, it returns false, and the caller reads
// the segment from the replicas.
func (d *Data) loadFromRegion(row *wire.ChunkRow, s *segment) bool {
	start := s.Off / regionSize * regionSize
	end := min(start+regionSize, row.Synced)
	if len(s.buf) > smallRun || s.Off+uint32(len(s.buf)) > end {
		return false
	}
	k := blockKey{s.chunk, start, 0}
	from := int(s.Off - start)
	r, load := d.cache.getOrAddRegion(k, from+len(s.buf), int(end-start), d.regions.countAndCheckHot(k))
	if r == nil {
		return false
	}
	defer d.cache.release(r)
	if load {
		err := d.reader.ReadAround(d.ctx, row, start, r.buf, s.Blocks, s.buf)
		d.cache.finishLoad(r, err)
		return err == nil
	}
	if r.awaitLoad(d.ctx) != nil || r.err != nil {
		return false
	}
	copy(s.buf, r.buf[from:])
	return d.reader.Open(row, s.Blocks, s.buf) == nil
}

// getOrAddRegion returns the segment with at least the first need bytes of a region's ciphertext. A
// segment cached before the chunk grew may be too short. If no segment fits, it returns nil, unless
// fetch is set. With fetch, it creates a segment of the given size and sets load: the caller must
// fill the segment and call finishLoad. The caller must release every segment that it gets.
func (c *cache) getOrAddRegion(k blockKey, need, size int, fetch bool) (s *segment, load bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s = c.regions[k]; s != nil && need <= len(s.buf) {
		s.refs++
		c.lru.MoveToFront(s.elem)
		return s, false
	}
	if !fetch {
		return nil, false
	}
	if s != nil {
		c.evict(s)
	}
	s = &segment{Blocks: chunkio.Blocks{Off: k.off}, chunk: k.chunk, sealed: true, buf: c.pool.Get(size),
		ready: make(chan struct{}), refs: 1}
	s.elem = c.lru.PushFront(s)
	c.used += int64(cap(s.buf))
	c.regions[k] = s
	c.evictToLimit()
	return s, true
}
