package filedata

import (
	"context"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Read fills dst with a file's bytes from offset off on, up to the end of the file, and returns
// their number. size is the file size that the caller last saw. Holes read as zeros. Error kinds:
//   - Corrupt: no replica has bytes that open.
//   - Unavailable: no replica answers.
//   - IO: no replica is left.
//   - NotFound: the masters do not know the chunk, so the extents are out of date.
//   - Interrupted: ctx ended.
func (d *Data) Read(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, off int64, dst []byte, size int64) (int, error) {
	if off < 0 {
		return 0, nil
	}
	for end := off + int64(len(dst)); ; {
		n, now, err := d.readOnce(ctx, ino, fid, off, dst, size)
		if err != nil || min(now, end) == min(size, end) {
			return n, err
		}
		// the size has changed, say by another mount's truncate: bytes beyond it must not read as
		// zeros
		size = now
	}
}

// readOnce makes one attempt of Read. now is the file's size when its extents were looked up.
func (d *Data) readOnce(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, off int64, dst []byte, size int64) (n int,
	now int64, err error) {
	if off >= size || len(dst) == 0 {
		return 0, size, nil
	}
	dst = dst[:min(int64(len(dst)), size-off)]
	r := lcfs.Range{Off: off, Len: int64(len(dst))}
	rest := []lcfs.Range{r}
	var dirty int64
	if f := d.pinFile(ino, false); f != nil {
		// before the extents, so that bytes committed meanwhile are found in one of the two
		rest, dirty = f.copyUncommitted(off, dst)
		d.unpin(f)
	}
	look := d.ahead.noteRead(ino, r, size, d.cache.limit, d.line())
	if len(rest) == 0 {
		return len(dst), size, nil
	}
	now, err = d.readCommitted(ctx, ino, fid, rest, look, off, dst)
	return len(dst), max(now, dirty), err
}

// part is the piece of one block that a read needs.
type part struct {
	s    *segment
	src  uint32 // offset of the block in the chunk
	n    int    // plaintext in the block
	skip int
	dst  []byte
	fid  lcfs.FID
	load bool // this read has to start the load of s
}

// readCommitted reads the ranges in rest from extents into dst, which begins at file offset off. It
// starts to prefetch the ranges in look, and returns the file's committed size.
func (d *Data) readCommitted(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rest, look []lcfs.Range, off int64,
	dst []byte) (size int64, err error) {
	from, end := rest[0].Off, rest[len(rest)-1].End()
	for _, r := range look {
		from, end = min(from, r.Off), max(end, r.End())
	}
	extents, size, err := d.cfg.Meta.Extents(ctx, ino, lcfs.Range{Off: from, Len: end - from})
	if err != nil {
		return 0, err
	}
	defer waits.For(ctx, waits.Chunkservers).End()
	if r := rest[0]; len(rest) == 1 && r.Len >= streamFrom && !d.line().isFar() && d.ahead.isSequential(ino, r) {
		n, steady := d.streamExtents(ctx, fid, extents, r.Off, dst[r.Off-off:r.End()-off])
		if rest[0] = (lcfs.Range{Off: r.Off + int64(n), Len: r.Len - int64(n)}); steady {
			look = nil
			d.ahead.undoPrefetch(ino, r, 0)
		}
	}
	if len(look) == 1 && !d.line().isFar() {
		// a later read starts the next chunk: both at once would make a disk's head go to and fro
		r := lcfs.Range{Off: off, Len: int64(len(dst))}
		if at := findEndOfChunk(extents, look[0]); at > 0 && d.ahead.undoPrefetch(ino, r, at) {
			look[0].Len = at - look[0].Off
		}
	}
	return size, d.readExtents(ctx, ino, fid, extents, rest, look, off, dst)
}

// findEndOfChunk returns the offset inside r at which a large extent ends in a nearly full chunk
// and another chunk follows, or 0.
func findEndOfChunk(extents []meta.Extent, r lcfs.Range) int64 {
	for i := 1; i < len(extents); i++ {
		e, at := &extents[i-1], extents[i].Off
		if r.Off < at && at < r.End() && e.Chunk != extents[i].Chunk && e.Len >= unit &&
			chunkio.EndInChunk(e, lcfs.BlockSize) >= lcfs.MaxChunkSize-8*unit {
			return at
		}
	}
	return 0
}

// readExtents is like readCommitted, but the caller supplies the extents.
func (d *Data) readExtents(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, extents []meta.Extent,
	rest, look []lcfs.Range, off int64, dst []byte) (err error) {
	if err := d.cache.awaitRoom(ctx); err != nil {
		return err
	}
	parts := make([]part, 0, len(dst)/int(d.block)+2)
	defer func() {
		for _, p := range parts {
			d.cache.release(p.s)
		}
	}()
	for _, r := range rest {
		hole := r.Off // start of the next hole, if there is one
		for i := range extents {
			c := extents[i].Range().Intersect(r)
			if c.Len == 0 {
				continue
			}
			if hole < c.Off {
				clear(dst[hole-off : c.Off-off])
			}
			hole = c.End()
			if parts, err = d.planParts(ctx, parts, &extents[i], fid, c, dst[c.Off-off:c.End()-off]); err != nil {
				d.loadParts(ctx, parts) // other reads may wait for them
				return err
			}
		}
		clear(dst[hole-off : r.End()-off])
	}
	d.loadParts(ctx, parts)
	for _, r := range look {
		d.prefetch(extents, fid, r)
	}
	for _, p := range parts {
		if err := p.s.awaitLoad(ctx); err != nil {
			return err
		}
		if p.s.err != nil {
			return &lcfs.Error{Op: "read", Kind: lcfs.KindOf(p.s.err), Ino: ino, Err: p.s.err}
		}
		plain, ok := p.s.plaintextAt(p.src, p.n, p.fid, int(d.block))
		if !ok {
			return &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Ino: ino, Chunk: p.s.chunk}
		}
		copy(p.dst, plain[p.skip:])
		d.cache.noteDelivered(p.s, len(p.dst))
	}
	return nil
}

// awaitLoad blocks until the segment is loaded. It calls ctx.Done only if it has to block, because
// package fusefs takes that call as the sign of a blocking request.
func (s *segment) awaitLoad(ctx context.Context) error {
	select {
	case <-s.ready:
		return nil
	default:
	}
	select {
	case <-s.ready:
		return nil
	case <-ctx.Done():
		return lcfs.E("read", lcfs.Interrupted, ctx.Err())
	}
}

// planParts appends the parts that fill dst with range r of extent e. The caller must pass them
// to loadParts.
func (d *Data) planParts(ctx context.Context, parts []part, e *meta.Extent, fid lcfs.FID, r lcfs.Range,
	dst []byte) ([]part, error) {
	block := int(d.block)
	if err := chunkio.CheckCodec(e, block); err != nil {
		return parts, err
	}
	if e.Origin != (lcfs.FID{}) {
		fid = e.Origin
	}
	from := int(e.Skip) + int(r.Off-e.Off)
	last := (from + len(dst) - 1) / block
	for len(dst) > 0 {
		i, skip := from/block, from%block
		s, load := d.cache.getOrAdd(e, fid, i, last)
		load = load && !d.tryLoadInline(ctx, s)
		n := min(block, int(e.Sealed)-i*block)
		k := min(n-skip, len(dst))
		parts = append(parts, part{s, chunkio.BlockOffset(e, i, block), n, skip, dst[:k], fid, load})
		from, dst = from+k, dst[k:]
	}
	return parts, nil
}

// tryLoadInline fills a segment in the caller's goroutine if the bytes are available at once.
// Waking another goroutine may take longer than the read.
func (d *Data) tryLoadInline(ctx context.Context, s *segment) bool {
	row, err := d.cfg.Meta.Chunk(ctx, s.chunk, false)
	ok := err == nil && d.reader.ReadNear(row, s.Blocks, s.buf)
	d.noteNearRead(ok)
	if !ok {
		return false
	}
	d.cache.finishLoad(s, nil)
	d.cache.release(s)
	return true
}

// loadParts starts to fetch the blocks of a read that are neither cached nor on their way.
func (d *Data) loadParts(ctx context.Context, parts []part) {
	var list []*segment
	for i := range parts {
		if parts[i].load {
			list = append(list, parts[i].s)
		}
	}
	if list != nil && chunkio.IsUpkeep(ctx) {
		d.startLoads(chunkio.ForUpkeep(d.ctx), list, d.loads)
	} else {
		d.startLoads(d.ctx, list, d.loads)
	}
}

// IsBusy reports whether data is on its way to or from the servers. On a full cluster, written
// data does not count: it may wait for an rm that the mount has yet to read.
func (d *Data) IsBusy() bool {
	return d.mem.Used() > 0 && d.waiting.Load() == 0 || len(d.loads)+len(d.prefetches) > 0
}

// prefetch starts to fetch the blocks of the range look. Only reads that wait for these blocks see
// errors.
func (d *Data) prefetch(extents []meta.Extent, fid lcfs.FID, look lcfs.Range) {
	if d.line().isFar() {
		d.queueRange(extents, fid, look)
		return
	}
	var list []*segment
	defer func() { d.startLoads(d.ctx, list, d.prefetches) }()
	for i := range extents {
		e := &extents[i]
		c := e.Range().Intersect(look)
		if c.Len == 0 || chunkio.CheckCodec(e, int(d.block)) != nil {
			continue
		}
		from := int64(e.Skip) + c.Off - e.Off
		last := int((from + c.Len - 1) / d.block)
		for b := int(from / d.block); b <= last; {
			// with many small extents or slow servers, reads have priority over the prefetch
			if len(list) == maxLookSegments || len(d.prefetches) == cap(d.prefetches) ||
				d.cache.waitChanIfOverfull() != nil {
				return
			}
			s, load := d.cache.getOrAdd(e, fid, b, last)
			if load {
				list = append(list, s)
			}
			b = s.endBlock(e, int(d.block))
			d.cache.release(s)
		}
	}
}
