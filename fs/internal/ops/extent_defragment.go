package ops

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	// A window is checked each time it has gained manyRows extents. It is defragmented once the
	// file has had no write for the time resting, so that a program that syncs each write is not
	// slowed.
	manyRows = 256
	resting  = 3 * time.Second
	// While writes continue, a window with busyRows extents waits for the time burst. A window with
	// more extents than writes of whole pages can produce (pageRows) does not wait.
	busyRows = 16 * manyRows
	burst    = 30 * time.Second
	pageRows = lcfs.WindowSize / 4096

	smallExtent = 64 << 10 // bytes; shorter extents are small
	sliver      = 2 << 10  // bytes; a compressed extent of this length saves at most half
	fewSmall    = 16       // a shorter run of small extents is not worth joining
	// after a run, pause this many times as long as the run took, to leave room for programs
	breaks     = 8
	mostBreak  = 5 * time.Second // the longest pause
	mostBytes  = 4 << 20         // bytes in one run
	mostRows   = 1000            // extents in one run
	mostRounds = 10              // of one window, before the next window has its turn
	// windows compacted in parallel: with small files, most of the time is spent waiting
	compactAtOnce = 8
)

// Fragmented queues the windows that have very many small extents, as synced appends and random
// writes leave them. The defragmenter reseals their bytes, so that one extent replaces many.
// Otherwise a log with a million synced lines would have a million rows. Each byte is resealed a
// few times at most.
type Fragmented chan window

type window struct {
	ino    lcfs.Ino
	index  int64
	chunks map[lcfs.ChunkID]bool // chunks to compact; nil: join small extents
	noted  time.Time             // when the window was found to be fragmented
}

// NewFragmented returns a short queue. A window that finds the queue full is queued when it has
// grown again.
func NewFragmented() Fragmented { return make(Fragmented, 64) }

func extentsInWindow(p fileChange) int {
	if len(p.extents) == 0 {
		return 0
	}
	return p.n.Rows(p.extents[0].Off)
}

// queueIfFragmented queues the window of p if a commit has taken its number of extents from before
// past a multiple of manyRows.
func (c Fragmented) queueIfFragmented(p fileChange, before int) {
	if extentsInWindow(p)/manyRows <= before/manyRows {
		return
	}
	c.tryQueue(window{ino: p.n.Rec.Ino, index: p.extents[0].Off / lcfs.WindowSize, noted: time.Now()})
}

func (c Fragmented) tryQueue(w window) {
	select {
	case c <- w:
	default:
	}
}

// defragmenter reseals file data to save rows (defragmentation) or to free chunks (compaction).
type defragmenter struct {
	db         *metadata.DB
	data       *filedata.Data
	finder     ruleFinder
	fragmented Fragmented
	compact    chan *wire.Compact // the masters' next request for compaction
	log        *slog.Logger
}

// Compact moves the live data out of chunks that hold mostly garbage, in the background. It drops
// the request if another one is already waiting: the masters ask again.
func (d *defragmenter) Compact(c *wire.Compact) {
	select {
	case d.compact <- c:
	default:
	}
}

// defragmentLoop defragments and compacts windows until ctx ends.
func (d *defragmenter) defragmentLoop(ctx context.Context) {
	ctx = metadata.ForUpkeep(ctx)
	one := func(w window) {
		err := d.defragmentWindow(ctx, w)
		if kind := lcfs.KindOf(err); err != nil && ctx.Err() == nil && kind != lcfs.Stale && kind != lcfs.Busy {
			d.log.Warn("extents stay as they are", "ino", w.ino, "err", err)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-d.fragmented:
			one(w)
		case c := <-d.compact:
			chunks := make(map[lcfs.ChunkID]bool, len(c.Chunks))
			for _, id := range c.Chunks {
				chunks[lcfs.ChunkID(id)] = true
			}
			var under sync.WaitGroup
			turns := make(chan struct{}, compactAtOnce)
			for _, w := range c.Windows {
				turns <- struct{}{}
				under.Go(func() {
					one(window{ino: lcfs.Ino(w.Ino), index: int64(w.Index), chunks: chunks})
					<-turns
				})
			}
			under.Wait()
		}
	}
}

// defragmentWindow reseals the runs of extents in one window of a file. A run that changes
// meanwhile is left for the next round. A window that keeps changing is queued again, but not one
// in which no round has had any effect.
func (d *defragmenter) defragmentWindow(ctx context.Context, w window) error {
	var first [][]meta.Extent
	for round := range mostRounds {
		compress := w.chunks == nil && d.finder.loadCompression(ctx, w.ino)
		rec, runs, later, err := d.findRunsToReseal(ctx, w, compress)
		isDone := len(runs) == 0 && !later
		if err != nil || isDone {
			return err
		}
		if len(runs) == 0 {
			break
		}
		if round == 0 {
			first = runs
		} else if round == mostRounds-1 && slices.EqualFunc(runs, first, slices.Equal) {
			return nil
		}
		replicas, err := d.finder.loadReplicas(ctx, rec.Project())
		if err != nil {
			return err
		}
		rules := filedata.Rules{Replicas: replicas, Compress: compress}
		for _, run := range runs {
			if w.chunks == nil {
				err = d.joinRunAndPause(ctx, w.ino, rec.FID, rules, run)
			} else {
				err = d.data.Move(ctx, w.ino, rec.FID, rules, run)
			}
			if err != nil {
				return err
			}
			if w.chunks == nil && len(d.compact) > 0 { // compaction frees space, so it comes first
				d.fragmented.tryQueue(w)
				return nil
			}
		}
	}
	time.AfterFunc(time.Second, func() { d.fragmented.tryQueue(w) })
	return nil
}

// joinRunAndPause reseals the small extents that the file now has in the range of run, and then
// pauses.
func (d *defragmenter) joinRunAndPause(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules filedata.Rules,
	run []meta.Extent) error {
	began := time.Now()
	_, extents, err := ReadExtents(ctx, d.db.ViewBytes, ino, Span(run))
	if err == nil {
		extents, err = d.skipUnsynced(ctx, extents)
	}
	for _, run := range smallRunsOf(extents, rules.Compress) {
		if err == nil {
			err = d.data.Reseal(ctx, ino, fid, rules, run)
		}
	}
	_ = wait.Sleep(ctx, min(breaks*time.Since(began), mostBreak)) // the run is done either way
	return err
}

// joinWindowNow reseals the small extents in the window of an offset, without pauses, and reports
// whether there were any.
func (d *defragmenter) joinWindowNow(ctx context.Context, ino lcfs.Ino, rules filedata.Rules,
	off int64) (found bool, err error) {
	if err := d.data.WriteOut(ctx, ino); err != nil {
		return false, err
	}
	r := lcfs.Range{Off: off - off%lcfs.WindowSize, Len: lcfs.WindowSize}
	rec, extents, err := ReadExtents(ctx, d.db.ViewBytes, ino, r)
	runs := smallRunsOf(extents, rules.Compress)
	for i := 0; i < len(runs) && err == nil; i++ {
		err = d.data.Reseal(ctx, ino, rec.FID, rules, runs[i])
	}
	return len(runs) > 0, err
}

// findRunsToReseal returns the runs of extents that are worth resealing. later is true if the
// window has many extents and some are too recent for that.
func (d *defragmenter) findRunsToReseal(ctx context.Context, w window, compress bool) (rec meta.Inode,
	runs [][]meta.Extent, later bool, err error) {
	r := lcfs.Range{Off: w.index * lcfs.WindowSize, Len: lcfs.WindowSize}
	isTooEarly := func(rows int) bool {
		return w.chunks == nil && shouldPostpone(rows, time.Duration(d.db.Now()-rec.Mtime), time.Since(w.noted))
	}
	var extents []meta.Extent
	err = d.db.ViewBytes(ctx, func(tx *metadata.Tx) error {
		extents, later = nil, false
		n, err := tx.Inode(w.ino)
		if err != nil || inoIfUnused(tx, n) != 0 { // a commit would skip the removed file
			return err
		}
		rec = n.Rec
		if later = isTooEarly(n.Rows(r.Off)); !later { // count first: a copy of thousands of extents is costly
			extents, err = tx.Extents(n, r)
			later = isTooEarly(len(extents))
		}
		return err
	})
	if later || err != nil {
		return rec, nil, later, err
	}
	if w.chunks != nil {
		return rec, runsOf(extents, func(e meta.Extent) bool { return w.chunks[e.Chunk] }), false, nil
	}
	old, err := d.skipUnsynced(ctx, extents)
	return rec, smallRunsOf(old, compress), len(extents) >= manyRows && len(old) < len(extents), err
}

// shouldPostpone reports whether a window is left for later. quiet is the time since the file's
// mtime, which may lie in the future, and waited the time since the window was first queued.
func shouldPostpone(rows int, quiet, waited time.Duration) bool {
	return rows >= manyRows && quiet.Abs() < resting && (rows < busyRows || rows <= pageRows && waited < burst)
}

// skipUnsynced leaves out small extents whose bytes the replicas may not have synced yet. The
// masters would have to send each of them separately, which delays commits that programs wait for.
func (d *defragmenter) skipUnsynced(ctx context.Context, extents []meta.Extent) ([]meta.Extent, error) {
	ends := map[lcfs.ChunkID]uint32{}
	out := make([]meta.Extent, 0, len(extents))
	for _, e := range extents {
		end, known := ends[e.Chunk]
		if !known && e.Len < smallExtent {
			row, err := d.db.Chunk(ctx, e.Chunk, true)
			if err != nil {
				return nil, err
			}
			end = row.Synced
			ends[e.Chunk] = end
		}
		if e.Len >= smallExtent || e.Block < end {
			out = append(out, e)
		}
	}
	return out, nil
}

// smallRunsOf returns the contiguous runs of small extents that are worth joining. compress is the
// file's rule. A run that would become plain, and is mostly compressed, leaves its compressed
// extents out, except slivers: a few writes must not expand a whole file.
func smallRunsOf(extents []meta.Extent, compress bool) (runs [][]meta.Extent) {
	for _, run := range runsOf(extents, func(e meta.Extent) bool { return e.Len < smallExtent }) {
		if filedata.JoinedForm(run, compress) == chunkio.Now || !isMostlyCompressed(run) {
			runs = append(runs, run)
		} else {
			runs = append(runs, runsOf(run, func(e meta.Extent) bool { return e.Codec == 0 || e.Len <= sliver })...)
		}
	}
	return slices.DeleteFunc(runs, func(run []meta.Extent) bool { return len(run) < fewSmall })
}

// isMostlyCompressed reports whether less than a quarter of a run's bytes are plain.
func isMostlyCompressed(run []meta.Extent) bool {
	var plain int64
	for _, e := range run {
		if e.Codec == 0 {
			plain += int64(e.Len)
		}
	}
	return 4*plain < Span(run).Len
}

// runsOf returns the chosen extents as contiguous runs, each small enough for one Reseal. It splits
// large extents.
func runsOf(extents []meta.Extent, chosen func(meta.Extent) bool) (runs [][]meta.Extent) {
	size := int64(0)
	for _, e := range extents {
		for rest := e.Range(); chosen(e) && rest.Len > 0; {
			part := lcfs.Range{Off: rest.Off, Len: min(rest.Len, mostBytes)}
			rest.Off, rest.Len = part.End(), rest.Len-part.Len
			n := len(runs) - 1
			if n < 0 || size+part.Len > mostBytes || len(runs[n]) == mostRows ||
				runs[n][len(runs[n])-1].Range().End() != part.Off {
				runs, size = append(runs, nil), 0
				n++
			}
			runs[n] = append(runs[n], e.Slice(part))
			size += part.Len
		}
	}
	return runs
}

// planReseal plans an update that only reseals bytes, and returns the number of rows that the
// update needs. rows is 0 if the file has changed in that range, or if another update in the commit
// may change the same window.
func planReseal(tx *metadata.Tx, n *metadata.Node, updates []filedata.FileUpdate,
	c filedata.FileUpdate) (p fileChange, rows int, err error) {
	r, inWindow := Span(c.Instead), 0
	for _, u := range updates {
		if u.Ino == c.Ino && (u.Instead == nil || u.Instead[0].Off/lcfs.WindowSize == r.Off/lcfs.WindowSize) {
			inWindow++
		}
	}
	old, err := tx.Extents(n, r)
	for i, e := range old {
		old[i] = e.Slice(e.Range().Intersect(r))
	}
	if err != nil || inWindow > 1 || !slices.Equal(old, c.Instead) {
		return p, 0, err
	}
	return fileChange{n: n, extents: c.Extents}, len(old) + len(c.Extents), nil
}
