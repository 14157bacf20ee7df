package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

var errFewShards = errors.New("too few shards can be read")

// readCoded is Read for a chunk with shards.
func (d *Data) readCoded(ctx context.Context, h seal.Header, row *wire.ChunkRow, off uint32, dst []byte,
	accept func([]byte) error) error {
	set := d.newSourceSet(h, row)
	if uint64(off)+uint64(len(dst)) > uint64(row.Length) {
		return set.noSourceError(ctx, errPastEnd)
	}
	if set.readRange(ctx, off, dst, true) && accept(dst) == nil {
		return nil
	}
	err := set.readVerifiedLeaves(ctx, row.Root, off, dst)
	if err != nil {
		return err
	}
	// The bytes are the committed ones, so no server is to blame if they do not open.
	if err = accept(dst); err != nil {
		return &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Chunk: h.Chunk, Err: err}
	}
	return nil
}

// readRange fills dst with the chunk's bytes from off on, and reports whether it could. It trusts
// the row and verifies nothing. With hedge, it does not wait for a slow source if others will do.
func (set *sourceSet) readRange(ctx context.Context, off uint32, dst []byte, hedge bool) bool {
	for len(dst) > 0 {
		s, within := set.code.Locate(set.length, off)
		n := set.bytesInShard(s, within, len(dst))
		p := piece{set: set, shard: s, within: within, size: n, hedge: hedge}
		if p.read(ctx, dst[:n]) != nil {
			return false
		}
		off, dst = off+uint32(n), dst[n:]
	}
	return true
}

// piece is one read of a range within a data shard.
type piece struct {
	set    *sourceSet
	shard  erasure.Shard
	within uint32
	size   int
	hedge  bool

	failed  []*source
	pending []*pieceRequest
	got     [erasure.MaxShards][]byte // the same range of each shard, by number - 1
}

// pieceRequest asks one source for the piece's range of one shard.
type pieceRequest struct {
	from  *source
	shard erasure.Shard
	cost  int
	late  bool
	bytes []byte
	err   error
}

// read fills dst. While all is well, it sends one request from the caller's goroutine.
func (p *piece) read(ctx context.Context, dst []byte) error {
	first := p.cheapestRequest(p.shard)
	if first.from == nil || first.cost >= costSuspect {
		return p.readInParallel(ctx, dst)
	}
	direct := func(ctx context.Context, w *watch) error {
		return p.set.readWatched(ctx, first.from, p.shard, p.within, dst, w)
	}
	p.failed = append(p.failed, first.from) // collect runs only if the source fails or is late
	var both bool
	var err error
	if p.hedge {
		both, err = p.set.d.runHedged(ctx, first.from.Server, dst, direct, p.readInParallel)
	} else {
		err = direct(ctx, nil)
	}
	if err != nil && !both {
		return p.readInParallel(ctx, dst)
	}
	return err
}

// cheapestRequest returns the best request for a shard. Its source is nil if none is left.
func (p *piece) cheapestRequest(s erasure.Shard) (best pieceRequest) {
	for _, from := range p.set.sources {
		if !from.has[s] || from.silent.Load() || slices.Contains(p.failed, from) {
			continue
		}
		// The caller has tried its own replica. An unknown server is the caller's last resort.
		if from.local != nil && s == p.shard || from.cost >= costUnknown {
			continue
		}
		cost := from.cost
		if slices.ContainsFunc(p.pending, func(q *pieceRequest) bool { return q.from == from && q.late }) {
			cost += costLate
		}
		if best.from == nil || cost < best.cost {
			best = pieceRequest{from: from, shard: s, cost: cost}
		}
	}
	return best
}

// planRequests returns the requests whose answers would complete the piece: one for the shard
// itself, or else for enough others. Decoding is chosen only if it avoids a doubtful source. If
// planRequests returns nothing, the piece is complete or, without ok, out of reach.
func (p *piece) planRequests() (requests []pieceRequest, ok bool) {
	code := p.set.code
	need := int(code.Data)
	for s := erasure.Shard(1); s <= code.Shards(); s++ {
		if p.got[s-1] != nil {
			need--
		} else if q := p.cheapestRequest(s); q.from != nil && s != p.shard {
			requests = append(requests, q)
		}
	}
	if need <= 0 || p.got[p.shard-1] != nil {
		return nil, true
	}
	// Load and zone do not count here: the lowest shards are the cheapest to decode from.
	doubt := func(q pieceRequest) int { return q.cost / costWrong }
	slices.SortStableFunc(requests, func(a, b pieceRequest) int { return cmp.Compare(doubt(a), doubt(b)) })
	direct := p.cheapestRequest(p.shard)
	if len(requests) >= need && (direct.from == nil || requests[need-1].cost/costSuspect < direct.cost/costSuspect) {
		return requests[:need], true
	}
	return []pieceRequest{direct}, direct.from != nil
}

// readInParallel fills dst from parallel requests. It plans again whenever a request ends or is
// late.
func (p *piece) readInParallel(ctx context.Context, dst []byte) error {
	set := p.set
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	var buffers [][]byte
	defer func() {
		cancel()
		running.Wait()
		for _, b := range buffers {
			set.d.buffers.Put(b)
		}
	}()
	for s := erasure.Shard(1); s <= erasure.Shard(set.code.Data); s++ {
		if set.bytesInShard(s, p.within, p.size) == 0 {
			p.got[s-1] = []byte{} // the last data shard ends before the range
		}
	}
	ended, late := make(chan *pieceRequest), make(chan *pieceRequest)
	for {
		requests, ok := p.planRequests()
		if !ok {
			return errFewShards
		}
		if len(requests) == 0 {
			return p.assembleAnswers(dst)
		}
		for _, q := range requests {
			same := func(o *pieceRequest) bool { return o.from == q.from && o.shard == q.shard }
			if slices.ContainsFunc(p.pending, same) {
				continue
			}
			q.bytes = set.d.buffers.Get(set.bytesInShard(q.shard, p.within, p.size))
			p.pending, buffers = append(p.pending, &q), append(buffers, q.bytes)
			running.Go(func() { p.runRequest(ctx, &q, ended, late) })
		}
		if err := p.awaitRequest(ctx, ended, late); err != nil {
			return err
		}
	}
}

// runRequest runs one request, and reports when it is late and when it has ended.
func (p *piece) runRequest(ctx context.Context, q *pieceRequest, ended, late chan<- *pieceRequest) {
	report := func(to chan<- *pieceRequest) {
		select {
		case to <- q:
		case <-ctx.Done():
		}
	}
	var w *watch
	if p.hedge {
		w = p.set.d.startWatch(q.from.Server, func() { report(late) })
		defer w.stop()
	}
	q.err = p.set.readWatched(ctx, q.from, q.shard, p.within, q.bytes, w)
	report(ended)
}

// awaitRequest waits until a pending request ends or is late.
func (p *piece) awaitRequest(ctx context.Context, ended, late <-chan *pieceRequest) error {
	select {
	case q := <-ended:
		p.pending = slices.DeleteFunc(p.pending, func(o *pieceRequest) bool { return o == q })
		if q.err != nil {
			p.failed = append(p.failed, q.from)
		} else {
			p.got[q.shard-1] = q.bytes
		}
	case q := <-late:
		q.late = true
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// assembleAnswers fills dst from the answers.
func (p *piece) assembleAnswers(dst []byte) error {
	for _, q := range p.pending {
		if q.late {
			p.set.d.deprioritizeServer(q.from.Server) // the server lost the race, and may be stopped
		}
	}
	if b := p.got[p.shard-1]; b != nil {
		copy(dst, b)
		return nil
	}
	return p.set.code.Decode(p.shard, dst, p.got[:])
}
