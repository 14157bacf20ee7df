package ops

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	// Each time that a window of a file has manyRows extents more, it is looked at. It is
	// defragmented once the file rests: a program that syncs each write should not wait for that.
	manyRows = 256
	resting  = 3 * time.Second
	// While the file is written to, a window with busyRows extents waits until a burst of writes
	// would be over. One with more extents than writes of whole pages can make does not wait.
	busyRows = 16 * manyRows
	burst    = 30 * time.Second
	pageRows = lcfs.WindowSize / 4096

	smallExtent = 64 << 10 // bytes; shorter extents are small
	fewSmall    = 16       // that follow one another: not worth it
	// times as long as it took to seal some of it again, until the next: programs write too,
	breaks    = 8
	mostBreak = 5 * time.Second // but not longer
	mostBytes = 4 << 20         // sealed again at once
	mostRows  = 1000            // that one extent takes the place of
	// windows that are taken out of chunks side by side: with small files, most is waiting
	compactAtOnce = 8
)

// Fragmented are the windows of files that have very many small extents, as synced appends and
// random writes leave them. defragment seals their bytes again, so that one extent takes the place
// of many: otherwise a log with a million synced lines would have a million rows. Each byte is
// sealed again a few times at most.
type Fragmented chan window

type window struct {
	ino    lcfs.Ino
	index  int64
	chunks map[lcfs.ChunkID]bool // to be emptied; nil: small extents are to be joined
	noted  time.Time             // when it was found to have many of these
}

// NewFragmented has room for some files; others are noted again when they have grown.
func NewFragmented() Fragmented { return make(Fragmented, 64) }

func rowsAt(p piece) int {
	if len(p.extents) == 0 {
		return 0
	}
	return p.n.Rows(p.extents[0].Off)
}

// note looks at a window that had so many extents before a commit.
func (c Fragmented) note(p piece, before int) {
	if rowsAt(p)/manyRows <= before/manyRows {
		return
	}
	c.put(window{ino: p.n.Rec.Ino, index: p.extents[0].Off / lcfs.WindowSize, noted: time.Now()})
}

func (c Fragmented) put(w window) {
	select {
	case c <- w:
	default:
	}
}

// defragmenter has bytes sealed again where that saves rows or frees chunks.
type defragmenter struct {
	names      *metadata.DB
	data       *filedata.Data
	fragmented Fragmented
	compact    chan *wire.Compact // what the masters want emptied next
	log        *slog.Logger
}

// Compact empties chunks that have little else than what was deleted, as far as it finds the
// time: the masters ask again.
func (d *defragmenter) Compact(c *wire.Compact) {
	select {
	case d.compact <- c:
	default:
	}
}

// defragmentOn joins the extents of one window after another until ctx ends.
func (d *defragmenter) defragmentOn(ctx context.Context) {
	one := func(w window) {
		if err := d.defragment(ctx, w); err != nil && ctx.Err() == nil && lcfs.KindOf(err) != lcfs.Stale {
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

// defragment puts one extent in the place of many in one window of a file. What changes meanwhile
// is left for the next round, and a window that changes all the time for later.
func (d *defragmenter) defragment(ctx context.Context, w window) error {
	for range 10 {
		fid, runs, later, err := d.fragmentsIn(ctx, w)
		if err != nil || len(runs) == 0 && !later {
			return err
		}
		if len(runs) == 0 {
			break
		}
		for _, run := range runs {
			if w.chunks == nil {
				err = d.join(ctx, w.ino, fid, run)
			} else {
				err = d.data.Reseal(ctx, w.ino, fid, run)
			}
			if err != nil {
				return err
			}
			if w.chunks == nil && len(d.compact) > 0 { // that frees space, and comes first
				d.fragmented.put(w)
				return nil
			}
		}
	}
	time.AfterFunc(time.Second, func() { d.fragmented.put(w) })
	return nil
}

// join has the small extents sealed again that are now where run was found, and takes a break.
func (d *defragmenter) join(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, run []meta.Extent) error {
	began, r := time.Now(), run[0].Range()
	r.Len = run[len(run)-1].Range().End() - r.Off
	_, extents, err := d.extents(ctx, ino, r)
	if err == nil {
		extents, err = d.synced(ctx, extents)
	}
	for _, run := range fragments(extents) {
		if err == nil {
			err = d.data.Reseal(ctx, ino, fid, run)
		}
	}
	select {
	case <-ctx.Done():
	case <-time.After(min(breaks*time.Since(began), mostBreak)):
	}
	return err
}

// extents returns the record of a file, and what it has in r.
func (d *defragmenter) extents(ctx context.Context, ino lcfs.Ino, r lcfs.Range) (rec meta.Inode, extents []meta.Extent,
	err error) {
	err = d.names.ViewBytes(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			rec = n.Rec
			extents, err = tx.Extents(n, r)
		}
		return err
	})
	return rec, extents, err
}

// fragmentsIn returns the runs of extents that are worth sealing again. later: there are many, and
// some are too young for that.
func (d *defragmenter) fragmentsIn(ctx context.Context, w window) (fid lcfs.FID, runs [][]meta.Extent, later bool,
	err error) {
	rec, extents, err := d.extents(ctx, w.ino, lcfs.Range{Off: w.index * lcfs.WindowSize, Len: lcfs.WindowSize})
	fid = rec.FID
	if w.chunks != nil || err != nil {
		return fid, leftovers(extents, w.chunks), false, err
	}
	if waits(len(extents), time.Duration(d.names.Now()-rec.Mtime), time.Since(w.noted)) {
		return fid, nil, true, nil
	}
	old, err := d.synced(ctx, extents)
	return fid, fragments(old), len(extents) >= manyRows && len(old) < len(extents), err
}

// waits reports whether a window is left for later. Its file was last written to quiet ago, and it
// has waited for so long.
func waits(rows int, quiet, waited time.Duration) bool {
	return rows >= manyRows && quiet < resting && (rows < busyRows || rows <= pageRows && waited < burst)
}

// synced leaves out small extents whose bytes the replicas may not have yet: the masters would
// have to send each by itself, beside commits that somebody waits for.
func (d *defragmenter) synced(ctx context.Context, extents []meta.Extent) ([]meta.Extent, error) {
	ends := map[lcfs.ChunkID]uint32{}
	out := make([]meta.Extent, 0, len(extents))
	for _, e := range extents {
		end, known := ends[e.Chunk]
		if !known && e.Len < smallExtent {
			row, err := d.names.Chunk(ctx, e.Chunk, true)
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

// fragments returns the runs of small extents that follow one another without a gap and are worth
// joining.
func fragments(extents []meta.Extent) (runs [][]meta.Extent) {
	for len(extents) > 0 {
		n, size := 0, int64(0)
		for n < min(len(extents), mostRows) && extents[n].Len < smallExtent && size < mostBytes &&
			(n == 0 || extents[n-1].Range().End() == extents[n].Off) {
			size += int64(extents[n].Len)
			n++
		}
		if n >= fewSmall {
			runs = append(runs, slices.Clone(extents[:n]))
		}
		extents = extents[max(n, 1):]
	}
	return runs
}

// leftovers returns the extents in some chunks, in runs without a gap; what is large is cut in
// parts.
func leftovers(extents []meta.Extent, chunks map[lcfs.ChunkID]bool) (runs [][]meta.Extent) {
	size := int64(0)
	for _, e := range extents {
		for rest := e.Range(); chunks[e.Chunk] && rest.Len > 0; {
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

// same plans a cut whose bytes have only been sealed again, and tells how many rows it takes: 0 if
// the file has changed there, or other cuts of it come at the same time.
func same(tx *metadata.Tx, n *metadata.Node, cuts []filedata.FileUpdate,
	c filedata.FileUpdate) (p piece, rows int, err error) {
	others := 0
	for i := range cuts {
		if cuts[i].Ino == c.Ino {
			others++
		}
	}
	r := c.Instead[0].Range()
	r.Len = c.Instead[len(c.Instead)-1].Range().End() - r.Off
	old, err := tx.Extents(n, r)
	for i, e := range old {
		old[i] = e.Slice(e.Range().Intersect(r))
	}
	if err != nil || others > 1 || !slices.Equal(old, c.Instead) {
		return p, 0, err
	}
	return piece{n: n, extents: c.Extents}, len(old) + len(c.Extents), nil
}
