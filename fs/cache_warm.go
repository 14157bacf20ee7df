package fs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/diskcache"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	warmRequest = 512 << 10 // bytes
	warmBatch   = 4096      // runs that are sorted together, so that neighbours share a request
	warmTries   = 8         // for one request; the pauses add up to six seconds
)

// WarmReport is the progress or the result of Warm. Bytes count as the servers store them, and
// once for each file that has them.
type WarmReport struct {
	Files   int   `json:"files"`
	Bytes   int64 `json:"bytes"`   // of all files
	Cached  int64 `json:"cached"`  // on the disk now
	Fetched int64 `json:"fetched"` // the part of Cached that had to come from the servers
}

// Warm puts the files at or below the paths into the disk cache, and checks the blocks that the
// cache has already. The paths are relative to the mount point. progress may be nil; otherwise it
// must not block, and is called from several goroutines. Error kinds, beside those of a read:
//   - Unsupported: the cache is off.
//   - NoSpace: the cache is too small.
//   - IO: the cache's disk fails.
func (v *Volume) Warm(ctx context.Context, paths []string, progress func(WarmReport)) (WarmReport, error) {
	if err := persistWhatFits(ctx, v.ops); err != nil {
		return WarmReport{}, err
	}
	cache, err := v.cache.awaitCache(ctx)
	if err != nil {
		return WarmReport{}, err
	}
	w := &warmer{v: v, cache: cache, progress: progress,
		reader: chunkio.NewReader(chunkio.Config{Keys: v.keys, BlockSize: v.params.BlockSize}),
		slots:  make(chan struct{}, max(v.cache.cfg.Memory/(2*warmRequest), 4))}
	err = w.measureFiles(ctx, paths)
	if err == nil {
		err = w.fetchFiles(ctx, paths)
	}
	if err == nil {
		err = w.checkStillCached(ctx)
	}
	return w.report, err
}

// warmer is one call of Warm.
type warmer struct {
	v        *Volume
	cache    *diskcache.Cache
	reader   *chunkio.Reader
	progress func(WarmReport)
	slots    chan struct{} // has an element for each request under way

	mu     sync.Mutex
	report WarmReport
	cached cachedRanges[diskcache.Name]
}

// run is consecutive blocks of one file.
type run struct {
	chunkio.Blocks
	chunk lcfs.ChunkID
	end   uint32 // in the chunk
}

// appendRuns appends the blocks that an extent uses, in runs that fit in a request.
func appendRuns(runs []run, fid lcfs.FID, e meta.Extent, blockSize int) []run {
	step, last := max(warmRequest/blockSize, 1), int(e.Skip+e.Len-1)/blockSize
	for i := int(e.Skip) / blockSize; i <= last; i += step {
		b := chunkio.BlocksOf(&e, fid, i, min(i+step-1, last), blockSize)
		runs = append(runs, run{b, e.Chunk, b.End(blockSize)})
	}
	return runs
}

func (w *warmer) updateReport(change func(*WarmReport)) {
	w.mu.Lock()
	change(&w.report)
	now := w.report
	w.mu.Unlock()
	if w.progress != nil {
		w.progress(now)
	}
}

// blameDisk gives an error of the cache's disk its kind. The errors of servers have one already.
func (w *warmer) blameDisk(err error) error {
	if _, hasKind := errors.AsType[*lcfs.Error](err); err == nil || hasKind {
		return err
	}
	return lcfs.Errorf("warm", lcfs.IO, "the cache in %s fails: %v", w.v.cache.cfg.Dir, err)
}

// measureFiles refuses files that do not fit, before they evict anything.
func (w *warmer) measureFiles(ctx context.Context, paths []string) error {
	usage, err := w.cache.MeasureUsage(ctx)
	if err != nil {
		return w.blameDisk(err)
	}
	needed := cachedRanges[lcfs.ChunkID]{}
	files, err := w.v.walkRuns(ctx, paths, func(r run) {
		needed.add(r.chunk, r.Off, r.end)
		w.updateReport(func(report *WarmReport) { report.Bytes += int64(r.end - r.Off) })
	})
	if w.report.Files = files; err != nil {
		return err
	}
	if n := needed.countBytes(); n > usage.Capacity() {
		return lcfs.Errorf("warm", lcfs.NoSpace, "the disk cache is too small: the files take %s, and it can keep %s",
			status.Size(uint64(n)), status.Size(uint64(usage.Capacity())))
	}
	for id := range needed { // the new bytes must evict other chunks
		if row, err := w.v.db.Chunk(ctx, id, false); err == nil { // fetchFiles reports an error
			if err := w.cache.Touch(ctx, diskcache.NameOf(row.Header)); err != nil {
				return w.blameDisk(err)
			}
		}
	}
	return nil
}

// fetchFiles walks the files again, as the list of all runs might not fit in memory.
func (w *warmer) fetchFiles(ctx context.Context, paths []string) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	w.cached = cachedRanges[diskcache.Name]{}
	var requests sync.WaitGroup
	var batch []run
	sendBatch := func() {
		for _, runs := range groupNeighbours(batch) {
			if ctx.Err() != nil {
				break
			}
			w.slots <- struct{}{}
			requests.Go(func() {
				if err := w.fetchWithRetries(ctx, runs); err != nil {
					fail(err)
				}
				<-w.slots
			})
		}
		batch = nil
	}
	if _, err := w.v.walkRuns(ctx, paths, func(r run) {
		if batch = append(batch, r); len(batch) == warmBatch {
			sendBatch()
		}
	}); err != nil {
		fail(err)
	}
	sendBatch()
	requests.Wait()
	return context.Cause(ctx)
}

// groupNeighbours sorts runs, and returns those of each request. Runs of clones and hard links
// overlap.
func groupNeighbours(runs []run) (groups [][]run) {
	slices.SortFunc(runs, func(a, b run) int {
		return cmp.Or(cmp.Compare(a.chunk, b.chunk), cmp.Compare(a.Off, b.Off), cmp.Compare(a.end, b.end))
	})
	for len(runs) > 0 {
		n, end := 1, runs[0].end
		for ; n < len(runs); n++ {
			r := runs[n]
			if r.chunk != runs[0].chunk || r.Off > end || r.end > max(end, runs[0].Off+warmRequest) {
				break
			}
			end = max(end, r.end)
		}
		groups, runs = append(groups, runs[:n]), runs[n:]
	}
	return groups
}

// fetchWithRetries tries again with newer rows: replicas move, and get the last writes late.
func (w *warmer) fetchWithRetries(ctx context.Context, runs []run) error {
	for try := 1; ; try++ {
		row, err := w.v.db.Chunk(ctx, runs[0].chunk, try > 1)
		if lcfs.KindOf(err) == lcfs.NotFound || row.GetState() == uint32(meta.ChunkDoomed) {
			return nil // the files have changed meanwhile
		}
		if err == nil {
			err = w.fetchRuns(ctx, row, runs)
		}
		if err == nil || try == warmTries || try > 2 && lcfs.KindOf(err) == lcfs.IO ||
			wait.Sleep(ctx, 25*time.Millisecond<<try) != nil {
			return err
		}
	}
}

func (w *warmer) fetchRuns(ctx context.Context, row *wire.ChunkRow, runs []run) error {
	off, end, bytes := runs[0].Off, uint32(0), int64(0)
	for _, r := range runs {
		end, bytes = max(end, r.end), bytes+int64(r.end-r.Off)
	}
	read := w.v.planeWithFallback().describeRead(ctx, row, off, make([]byte, end-off), func(p []byte) error {
		var blocks []byte
		for _, r := range runs {
			blocks = append(blocks[:0], p[r.Off-off:r.end-off]...)
			if err := w.reader.Open(row, r.Blocks, blocks); err != nil {
				return err
			}
		}
		return nil
	})
	fetched, err := w.cache.Warm(ctx, read)
	if err != nil {
		return w.blameDisk(err)
	}
	w.updateReport(func(report *WarmReport) {
		report.Cached, report.Fetched = report.Cached+bytes, report.Fetched+int64(fetched)
		w.cached.add(read.Name, off, end)
	})
	return nil
}

// checkStillCached checks that the first bytes are still on the disk.
func (w *warmer) checkStillCached(ctx context.Context) error {
	for name, ranges := range w.cached {
		if ok, err := w.cache.Holds(ctx, name, ranges); err != nil {
			return w.blameDisk(err)
		} else if !ok {
			return lcfs.Errorf("warm", lcfs.NoSpace,
				"some of the files have left the disk cache again: it was cleared, or is too small for all its users")
		}
	}
	return nil
}

// cachedRanges has the ranges that some runs occupy in the files of a cache, by chunk.
type cachedRanges[K comparable] map[K][]lcfs.Range

// add keeps the chunk's ranges sorted, and joins those that touch.
func (c cachedRanges[K]) add(chunk K, off, end uint32) {
	list, r := c[chunk], diskcache.PagesAround(off, int(end-off))
	i, _ := slices.BinarySearchFunc(list, r.Off, func(r lcfs.Range, off int64) int { return cmp.Compare(r.End(), off) })
	j := i
	for ; j < len(list) && list[j].Off <= r.End(); j++ {
		from := min(r.Off, list[j].Off)
		r = lcfs.Range{Off: from, Len: max(r.End(), list[j].End()) - from}
	}
	c[chunk] = slices.Replace(list, i, j, r)
}

func (c cachedRanges[K]) countBytes() (n int64) {
	for _, list := range c {
		for _, r := range list {
			n += r.Len
		}
	}
	return n
}
