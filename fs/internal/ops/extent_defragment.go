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
	"lcfs/internal/upkeep"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	// A window is checked each time it has gained manyRows extents. It is defragmented once the
	// file has had no write for the time resting, so that a program that syncs each write is not
	// slowed.
	manyRows  = upkeep.ManyExtents
	resting   = 3 * time.Second
	shortRest = time.Second // is enough if the bytes have to move anyway
	mostWaits = 3           // for that rest, in one window
	// While writes continue, a window with busyRows extents waits for the time burst. A window with
	// more extents than writes of whole pages can produce (pageRows) does not wait.
	busyRows = 16 * manyRows
	burst    = 30 * time.Second
	pageRows = lcfs.WindowSize / 4096

	sliver = 2 << 10 // bytes; a compressed extent of this length saves at most half
	// after a run, pause this many times as long as the run took, to leave room for programs
	breaks     = 8
	mostBreak  = 5 * time.Second // the longest pause
	mostRounds = 10              // of one window, before the next window has its turn
	// windows compacted in parallel: with small files, most of the time is spent waiting
	compactAtOnce = 8
)

// Fragmented queues the windows that have very many small extents, as synced appends and random
// writes leave them. The defragmenter reseals their bytes, so that one extent replaces many.
// Otherwise a log with a million synced lines would have a million rows. Package upkeep says which
// joins pay. The leader finds the windows that this queue misses.
type Fragmented chan window

type window struct {
	ino    lcfs.Ino
	index  int64
	chunks map[lcfs.ChunkID]bool // chunks to compact; nil: join small extents
	noted  time.Time             // when the window was found to be fragmented
	rest   upkeep.Rest           // as in wire.Compact; Busy for a window of the mount's own queue
}

func (w window) span() lcfs.Range {
	return lcfs.Range{Off: w.index * lcfs.WindowSize, Len: lcfs.WindowSize}
}

func (w window) mustMove(e meta.Extent) bool { return w.chunks[e.Chunk] }

// groupOf returns the group of a run that moves, in a file of this size.
func (w window) groupOf(run []meta.Extent, size int64) chunkio.Group {
	switch {
	case w.rest == upkeep.Busy:
		return chunkio.AnyGroup
	case Span(run).Len < min(size, upkeep.SmallExtent):
		return chunkio.Pieces
	}
	return chunkio.Lasting
}

// NewFragmented returns a short queue, which drops windows while it is full.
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

// Compact moves the live data out of chunks, or joins small extents, in the background. It drops
// the request if too many are waiting: the masters ask again.
func (d *defragmenter) Compact(c *wire.Compact) {
	if len(c.Chunks) == 0 {
		for _, w := range c.Windows {
			d.fragmented.tryQueue(window{ino: lcfs.Ino(w.Ino), index: int64(w.Index), noted: time.Now(),
				rest: upkeep.Rest(c.Rest)})
		}
		return
	}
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
					one(window{ino: lcfs.Ino(w.Ino), index: int64(w.Index), chunks: chunks, rest: upkeep.Rest(c.Rest)})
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
	if w.chunks != nil && w.rest != upkeep.Busy {
		_ = d.joinBeforeMove(ctx, w) // the move needs fewer chunks, and reports its own error
	}
	// The leader asks again if the window still rests.
	isAskedJoin := w.chunks == nil && w.rest != upkeep.Busy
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
		class, err := d.finder.loadClass(ctx, rec.Project())
		if err != nil {
			return err
		}
		rules := filedata.Rules{Class: class, Compress: compress}
		for _, run := range runs {
			if w.chunks == nil {
				err = d.joinRunAndPause(ctx, w, rules, run)
			} else {
				err = d.data.Move(ctx, w.ino, rec.FID, rules, run, w.groupOf(run, rec.Size))
			}
			if err != nil {
				return err
			}
			if w.chunks == nil && len(d.compact) > 0 { // compaction frees space, so it comes first
				d.fragmented.tryQueue(w)
				return nil
			}
		}
		if isAskedJoin {
			break
		}
	}
	if !isAskedJoin {
		time.AfterFunc(time.Second, func() { d.fragmented.tryQueue(w) })
	}
	return nil
}

// joinBeforeMove joins the plain runs that a compaction would move in part, and that would be
// joined afterwards. It leaves them to the move if a program goes on writing.
func (d *defragmenter) joinBeforeMove(ctx context.Context, w window) error {
	rec, extents, err := ReadExtents(ctx, d.db.ViewBytes, w.ino, w.span())
	runs := slices.DeleteFunc(upkeep.SmallRuns(extents), func(run []meta.Extent) bool {
		hasRule := slices.ContainsFunc(run, func(e meta.Extent) bool { return chunkio.CompressOf(&e) != chunkio.Never })
		return hasRule || !upkeep.JoinPaysAfterMove(run, w.mustMove)
	})
	if err != nil || len(runs) == 0 || rec.Nlink == 0 {
		return err
	}
	class, err := d.finder.loadClass(ctx, rec.Project())
	if err != nil {
		return err
	}
	waits := 0
	for _, run := range runs {
		for ; !d.isQuiet(ctx, w.ino); waits++ {
			if waits == mostWaits || wait.Sleep(ctx, shortRest) != nil {
				return nil
			}
		}
		if err := d.data.Reseal(ctx, w.ino, rec.FID, filedata.Rules{Class: class}, run); err != nil {
			return err
		}
	}
	return nil
}

// isQuiet reports whether a file has had no write for shortRest.
func (d *defragmenter) isQuiet(ctx context.Context, ino lcfs.Ino) bool {
	rec, err := ReadRecord(ctx, d.db.ViewBytes, ino)
	return err == nil && d.quietFor(&rec) >= shortRest
}

// joinRunAndPause reseals the small extents that the file now has in the range of run, and then
// pauses.
func (d *defragmenter) joinRunAndPause(ctx context.Context, w window, rules filedata.Rules, run []meta.Extent) error {
	began := time.Now()
	rec, extents, err := ReadExtents(ctx, d.db.ViewBytes, w.ino, Span(run))
	if err == nil {
		extents, err = d.skipUnsynced(ctx, extents)
	}
	for _, run := range payingRunsOf(extents, rules.Compress, d.restOf(w, &rec)) {
		if err == nil {
			err = d.data.Reseal(ctx, w.ino, rec.FID, rules, run)
		}
	}
	pause := time.Since(began)
	if w.rest == upkeep.Busy { // a program has just written here, and may go on
		pause *= breaks
	}
	_ = wait.Sleep(ctx, min(pause, mostBreak)) // the run is done either way
	return err
}

// quietFor returns the time since a file's mtime, which may also lie in the future.
func (d *defragmenter) quietFor(rec *meta.Inode) time.Duration {
	return time.Duration(d.db.Now() - rec.Mtime).Abs()
}

// restOf returns how long a window of a file has had no write.
func (d *defragmenter) restOf(w window, rec *meta.Inode) upkeep.Rest {
	if d.quietFor(rec) >= resting {
		return max(w.rest, upkeep.Resting)
	}
	return w.rest
}

// joinWindowNow reseals the small extents in the window of an offset, without pauses and whatever
// that costs. It reports whether there were any.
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
	r := w.span()
	isTooEarly := func(rows int) bool {
		isOwnJoin := w.chunks == nil && w.rest == upkeep.Busy
		return isOwnJoin && shouldPostpone(rows, time.Duration(d.db.Now()-rec.Mtime), time.Since(w.noted))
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
		return rec, upkeep.Runs(extents, w.mustMove), false, nil
	}
	old, err := d.skipUnsynced(ctx, extents)
	later = len(extents) >= manyRows && len(old) < len(extents) && upkeep.HasJoin(extents, d.restOf(w, &rec))
	return rec, payingRunsOf(old, compress, d.restOf(w, &rec)), later, err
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
		if !known && e.Len < upkeep.SmallExtent {
			row, err := d.db.Chunk(ctx, e.Chunk, true)
			if err != nil {
				return nil, err
			}
			end = row.Synced
			ends[e.Chunk] = end
		}
		if e.Len >= upkeep.SmallExtent || e.Block < end {
			out = append(out, e)
		}
	}
	return out, nil
}

// payingRunsOf returns those of smallRunsOf whose join pays.
func payingRunsOf(extents []meta.Extent, compress bool, rest upkeep.Rest) [][]meta.Extent {
	return slices.DeleteFunc(smallRunsOf(extents, compress),
		func(run []meta.Extent) bool { return !upkeep.JoinPays(run, rest) })
}

// smallRunsOf returns the long, contiguous runs of small extents to join. compress is the
// file's rule. A run that would become plain, and is mostly compressed, leaves its compressed
// extents out, except slivers: a few writes must not expand a whole file.
func smallRunsOf(extents []meta.Extent, compress bool) (runs [][]meta.Extent) {
	for _, run := range upkeep.SmallRuns(extents) {
		if filedata.JoinedForm(run, compress) == chunkio.Now || !isMostlyCompressed(run) {
			runs = append(runs, run)
		} else {
			mayBePlain := func(e meta.Extent) bool { return e.Codec == 0 || e.Len <= sliver }
			runs = append(runs, upkeep.Runs(run, mayBePlain)...)
		}
	}
	return slices.DeleteFunc(runs, func(run []meta.Extent) bool { return !upkeep.IsLong(run) })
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
