package filedata

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/buf"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	defaultMemory = 256 << 20
	minMemory     = 16 << 20
	maxAge        = 5 * time.Second // dirty data is flushed at this age
	maxPiece      = 4 << 20         // sequential writes are flushed in pieces of this size
	maxLoads      = 32              // requests in flight for reads
)

// Data reads and writes the content of a volume's files for one mount. Data is safe for concurrent
// use.
type Data struct {
	cfg      Config
	pool     *buf.Pool
	writer   *chunkio.Writer
	reader   *chunkio.Reader
	cache    *cache
	ahead    readAhead
	queue    prefetchQueue
	mem      budget       // memory of dirty data and data in flight
	meter    sendMeter    // limits that memory on a slow line
	dirty    atomic.Int64 // bytes that no flush has taken
	overhead atomic.Int64 // the part of mem that is fileOverhead
	waiting  atomic.Int64 // the sum of file.waiting
	unsent   atomic.Int64 // bytes written since sendEarlierFiles last sent any
	kept     atomic.Int64 // bytes held in Lost values
	piece    int64        // the greatest pieceSize
	block    int64        // plaintext in a full block
	kick     chan struct{}
	writes   atomic.Uint64 // see CountWrites

	firstLiveSession atomic.Uint64 // sessions with lower numbers have ended; see NoteSessionEnd
	checkpoints      checkpoints

	loads      slots        // requests that reads wait for
	prefetches slots        // other requests
	streams    slots        // calls of streamExtents; each has a buffer of up to two units
	searches   slots        // see maxSearches
	nearReads  atomic.Int32 // see noteNearRead

	ctx    context.Context // for reads from chunks; ends with Close
	stop   context.CancelFunc
	ending sync.RWMutex // held while wg grows, and while ctx ends
	wg     sync.WaitGroup

	mu         sync.Mutex
	files      map[lcfs.Ino]*file // files that are pinned, dirty or being flushed; guarded by mu
	closed     closedFiles        // guarded by mu
	soon       flushTimer         // see FlushSoon
	afterClose flushTimer         // see NoteClose
}

// New returns a Data. It flushes old dirty data only while Run runs.
func New(cfg Config) *Data {
	if cfg.MemoryLimit == 0 {
		cfg.MemoryLimit = defaultMemory
	}
	cfg.MemoryLimit = max(cfg.MemoryLimit, minMemory)
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Losses == nil {
		cfg.Losses = losses.New()
	}
	if cfg.LostPages == nil {
		cfg.LostPages = func() {}
	}
	if cfg.Overtaken == nil {
		cfg.Overtaken = func(lcfs.Ino) {}
	}
	if cfg.Line == nil {
		cfg.Line = func() client.Line { return client.Line{} }
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Chunks.BlockSize == 0 {
		cfg.Chunks.BlockSize = lcfs.BlockSize
	}
	cfg.Chunks.Commits = cfg.Meta
	d := &Data{
		cfg:    cfg,
		pool:   buf.New(cfg.MemoryLimit / 8),
		reader: chunkio.NewReader(cfg.Chunks),
		mem:    budget{Pool: shares.NewBuffer(cfg.MemoryLimit / 2)},
		piece:  maxPiece,
		block:  int64(cfg.Chunks.BlockSize),
		kick:   make(chan struct{}, 1),
		files:  map[lcfs.Ino]*file{},

		closed:     closedFiles{waiting: map[lcfs.Ino]uint64{}},
		soon:       newFlushTimer(soonAfter),
		afterClose: newFlushTimer(closedAfter),
	}
	d.checkpoints.turn = make(slots, 1)
	d.mem.allowed = d.allowedBytes
	d.meter.most, d.meter.roundTrip = d.mem.Limit(), func() time.Duration { return d.cfg.Line().RoundTrip }
	d.meter.limit.Store(firstLimit)
	cfg.Chunks.CommitBytes = func() int64 { return d.UnsentLimit() / 4 }
	cfg.Chunks.CountMemory = d.mem.addOwn
	d.writer = chunkio.NewWriter(cfg.Chunks)
	for d.piece > cfg.MemoryLimit/32 {
		d.piece /= 2
	}
	d.cache = newCache(d.pool, cfg.MemoryLimit/4, cfg.Chunks.BlockSize)
	d.loads, d.searches = make(slots, maxLoads), make(slots, maxSearches)
	d.prefetches = make(slots, min(max(d.cache.limit/2/unit, maxLoads), 4*maxLoads))
	d.streams = make(slots, cfg.MemoryLimit/8/(2*unit))
	d.ctx, d.stop = context.WithCancel(context.Background())
	return d
}

// Run flushes dirty data when it is old or memory is short. When ctx ends, Run closes d and the
// remaining dirty data is lost, so call Flush first.
func (d *Data) Run(ctx context.Context) error {
	defer d.Close()
	var logging sync.WaitGroup
	defer logging.Wait()
	logging.Go(func() { d.runCheckpoints(ctx) })
	second := wait.LoopsOf(ctx).NewTicker(time.Second)
	defer second.Stop()
	hurried := d.cfg.Now()
	d.flushOld(maxAge) // inherited bytes, for which the previous process may have called FlushSoon
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.kick:
			d.addCarriedToCommit()
			d.flushOld(0)
			d.writer.CommitSoon()
		case <-d.soon.due:
			d.flushSoonFiles()
		case <-d.afterClose.due:
			d.flushDue(&d.afterClose)
		case <-second.C:
			d.reviewLimit()
			d.writer.SyncRedo()
			d.flushOld(maxAge)
			if now := d.cfg.Now(); now.Sub(hurried) >= maxAge {
				hurried = now
				d.writer.CommitSoon()
			}
		}
	}
}

// Close cancels all reads and writes in flight and waits for them. d must not be used during or
// after Close.
func (d *Data) Close() {
	d.ending.Lock()
	d.stop()
	d.ending.Unlock()
	d.writer.Close()
	d.wg.Wait()
}

// requestFlushAll makes Run flush everything.
func (d *Data) requestFlushAll() { wait.Wake(d.kick) }

// Memory returns the bytes used by dirty data and data in flight, by the cache, and by free
// buffers.
func (d *Data) Memory() (writes, cache, unused int64) {
	return max(d.mem.Used()-d.overhead.Load(), 0), d.cache.size(), d.pool.Held()
}

// pinFile pins and returns a file's state, or returns nil if there is none and create is not set.
// The caller must call unpin.
func (d *Data) pinFile(ino lcfs.Ino, create bool) *file {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[ino]
	if f == nil {
		if !create {
			return nil
		}
		f = &file{d: d, ino: ino, jobs: map[*job]struct{}{}}
		d.files[ino] = f
	}
	f.pins++
	return f
}

// addPin adds a pin to a file that the caller has already pinned.
func (d *Data) addPin(f *file) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.pins++
}

func (d *Data) unpin(f *file) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.pins--
	if f.pins == 0 && f.isClean() { // without pins, no goroutine can change f
		delete(d.files, f.ino)
		delete(d.closed.waiting, f.ino)
		f.history.record.Drop()
		f.record.Drop()
		f.setWaitingBytes(0)
	}
}
