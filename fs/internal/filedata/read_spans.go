package filedata

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	maxSpan   = 256 << 10 // bytes of a span with several segments
	maxFilled = 4 * unit  // plain bytes of a span that mayFillUp has extended

	patience = time.Minute // how long to retry while no replica answers
	// how long to retry while all replicas are damaged: the servers may repair them
	repairPatience = 5 * time.Second
	// how long to retry after a refusal: the session may have ended, and the tickets of the next
	// one may be on their way
	newsPatience = 2 * time.Second
)

// span holds ascending segments of one chunk that share a request, and a reference to each.
type span []*segment

func (p span) size() int64 { return int64(p[len(p)-1].end - p[0].Off) }

func (p span) plainSize() (n int64) {
	for _, s := range p {
		n += int64(s.Plain)
	}
	return n
}

// mayAppend reports whether s can join the span, with at most gap bytes in between.
func (p span) mayAppend(s *segment, gap uint32) bool {
	return len(p) == 0 || s.follows(p[len(p)-1], gap) && s.end-p[0].Off <= maxSpan
}

// mayFillUp reports whether s continues a compressed file, in a request no larger than that of a
// plain segment. Smaller requests leave a far line idle, as each connection waits between two.
func (p span) mayFillUp(s *segment) bool {
	last := p[len(p)-1]
	return (s.Slot != 0 || last.Slot != 0) && s.FID == p[0].FID && s.follows(last, 0) && s.end-p[0].Off <= unit &&
		p.plainSize()+int64(s.Plain) <= maxFilled
}

// follows reports whether s lies at most gap bytes behind last, in the same chunk.
func (s *segment) follows(last *segment, gap uint32) bool {
	return s.chunk == last.chunk && s.Off >= last.end && s.Off-last.end <= gap
}

func sortByPlace(list []*segment) {
	slices.SortFunc(list, func(a, b *segment) int {
		return cmp.Or(cmp.Compare(a.chunk, b.chunk), cmp.Compare(a.Off, b.Off))
	})
}

// sortFragments sorts the segments of a fragmented file by place. Other files keep their order, in
// which a program needs the segments.
func sortFragments(list []*segment, block int) {
	if len(list) > 1 && slices.ContainsFunc(list[:len(list)-1], func(s *segment) bool { return s.Plain < block }) {
		sortByPlace(list)
	}
}

// slots holds one token for each request in flight.
type slots chan struct{}

// startLoads loads new segments in the background, span by span. ctx is d.ctx or derived from it.
func (d *Data) startLoads(ctx context.Context, list []*segment, in slots) {
	var gap uint32
	if len(list) > 1 {
		gap = d.line().spanGap()
	}
	sortFragments(list, int(d.block))
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].follows(list[n-1], gap) {
			n++
		}
		sweep := ctx
		if n > 1 && span(list[:n]).size() > maxSpan { // several requests, which arrive in any order
			sweep = client.WithSweep(ctx, list[0].Off, list[n-1].end)
		}
		d.startSpans(sweep, list[:n], gap, in)
		list = list[n:]
	}
}

// startSpans starts a goroutine for each span of neighbouring segments.
func (d *Data) startSpans(ctx context.Context, list []*segment, gap uint32, in slots) {
	for len(list) > 0 {
		n := 1
		for n < len(list) && span(list[:n]).mayAppend(list[n], gap) {
			n++
		}
		p := span(list[:n])
		list = list[n:]
		d.spawn(func() {
			if len(p) == 1 {
				d.loadSegment(ctx, p[0], in)
			} else {
				d.loadSpan(ctx, p, in)
			}
		})
	}
}

// spawn runs a load in a new goroutine. If d is closed, the load runs here and fails at once.
func (d *Data) spawn(load func()) {
	d.ending.RLock()
	open := d.ctx.Err() == nil
	if open {
		d.wg.Go(load)
	}
	d.ending.RUnlock()
	if !open {
		load()
	}
}

// loadSpan tries once to fill a span with one request. If that fails, each segment that a read
// waits for is loaded by itself, and the others leave the cache. So no read gets the error of a
// neighbour.
func (d *Data) loadSpan(ctx context.Context, p span, in slots) {
	filled := d.fillSpan(ctx, p, in)
	for _, s := range p[:filled] {
		d.cache.finishLoad(s, nil)
		d.cache.release(s)
	}
	for _, s := range p[filled:] {
		if !d.cache.abandonUnlessAwaited(s) {
			d.spawn(func() { d.loadSegment(ctx, s, d.loads) })
		}
	}
}

// fillSpan returns how many segments it has filled, from the first on. It leaves out those that the
// replicas may not have yet.
func (d *Data) fillSpan(ctx context.Context, p span, in slots) int {
	row, err := d.cfg.Meta.Chunk(ctx, p[0].chunk, false)
	if err == nil && p[len(p)-1].end > row.Length { // the chunk has grown
		row, err = d.cfg.Meta.Chunk(ctx, p[0].chunk, true)
	}
	if err != nil {
		return 0
	}
	targets := make([]chunkio.Target, 0, len(p))
	for _, s := range p {
		if s.end <= row.Synced {
			targets = append(targets, chunkio.Target{Blocks: s.Blocks, Buf: s.buf})
		}
	}
	if len(targets) == 0 {
		return 0
	}
	in <- struct{}{}
	defer func() { <-in }()
	sealed := d.pool.Get(int(p[:len(targets)].size()))
	defer d.pool.Put(sealed)
	if d.reader.ReadMany(ctx, row, targets, sealed) != nil {
		return 0
	}
	if d.cfg.Chunks.Servers.ReadNear(row, p[0].Off, sealed[:1]) { // no read tries it while the prefetch is ahead
		d.noteNearRead(true)
	}
	return len(targets)
}

// loadSegment fills a segment. It continues after the first reader has given up, because other
// readers may wait for the segment.
func (d *Data) loadSegment(ctx context.Context, s *segment, in slots) {
	defer d.cache.release(s)
	var err error
	var watch *wait.Stopwatch // since the first failure
	for try := 0; ; try++ {
		row, rowErr := d.cfg.Meta.Chunk(ctx, s.chunk, try > 0)
		if err = rowErr; err == nil {
			in <- struct{}{}
			err = d.reader.Read(ctx, row, s.Blocks, s.buf)
			<-in
		}
		limit := time.Duration(0)
		switch lcfs.KindOf(err) {
		case lcfs.Unavailable:
			limit = patience
		case lcfs.Corrupt:
			limit = repairPatience
		case lcfs.Unauthenticated:
			limit = newsPatience
		}
		if err == nil || ctx.Err() != nil || try > 0 && watch.Elapsed() > limit {
			break
		}
		if try == 0 {
			watch = wait.StartStopwatch()
		} else {
			_ = wait.Sleep(ctx, min(time.Second, 10*time.Millisecond<<min(try, 10)))
		}
	}
	if watch != nil {
		watch.Stop()
	}
	d.cache.finishLoad(s, err)
}
