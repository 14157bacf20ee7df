package filedata

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/losses"
	"lcfs/pkg/buf"
	"lcfs/pkg/lcfs"
)

const (
	defaultMemory = 256 << 20
	minMemory     = 16 << 20
	maxAge        = 5 * time.Second // of dirty data, before it is flushed
	maxPiece      = 4 << 20         // of a stream, flushed at once
	maxLoads      = 32              // segments fetched at the same time
)

// Data is the content of a volume's files as this mount has it. Safe for concurrent use.
type Data struct {
	cfg     Config
	pool    *buf.Pool
	writer  *chunkio.Writer
	reader  *chunkio.Reader
	cache   *cache
	ahead   readAhead
	regions regionCounts
	mem     budget       // of dirty data and data under way
	dirty   atomic.Int64 // bytes that no flush has taken
	kept    atomic.Int64 // bytes that were lost and are put by (Lost)
	piece   int64        // streams are flushed in pieces that end at multiples of it
	block   int64        // plaintext in a full block
	kick    chan struct{}
	loads   chan struct{} // one for each segment that is being fetched

	ctx    context.Context // of reads from chunks; ends with Close
	stop   context.CancelFunc
	ending sync.RWMutex // held while wg grows, and while ctx ends
	wg     sync.WaitGroup

	mu    sync.Mutex
	files map[lcfs.Ino]*file // those in use, dirty or under way; guarded by mu
}

// New returns a Data that needs Run to flush by itself.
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
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Chunks.BlockSize == 0 {
		cfg.Chunks.BlockSize = lcfs.BlockSize
	}
	cfg.Chunks.Commits = cfg.Meta
	cfg.Chunks.CommitBytes = cfg.MemoryLimit / 8
	d := &Data{
		cfg:    cfg,
		pool:   buf.New(cfg.MemoryLimit / 8),
		writer: chunkio.NewWriter(cfg.Chunks),
		reader: chunkio.NewReader(cfg.Chunks),
		mem:    budget{limit: cfg.MemoryLimit / 2},
		piece:  maxPiece,
		block:  int64(cfg.Chunks.BlockSize),
		kick:   make(chan struct{}, 1),
		loads:  make(chan struct{}, maxLoads),
		files:  map[lcfs.Ino]*file{},
	}
	for d.piece > cfg.MemoryLimit/32 {
		d.piece /= 2
	}
	d.cache = newCache(d.pool, cfg.MemoryLimit/4, cfg.Chunks.BlockSize)
	d.ctx, d.stop = context.WithCancel(context.Background())
	return d
}

// Run flushes what is old, and what is too much, until ctx ends; then it closes d. What is still
// dirty then is lost: Flush comes first.
func (d *Data) Run(ctx context.Context) error {
	defer d.Close()
	second := time.NewTicker(time.Second)
	defer second.Stop()
	hurried := d.cfg.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.kick:
			d.flushOld(0)
			d.writer.Hurry()
		case <-second.C:
			d.writer.SyncRedo()
			d.flushOld(maxAge)
			if now := d.cfg.Now(); now.Sub(hurried) >= maxAge {
				hurried = now
				d.writer.Hurry()
			}
		}
	}
}

// Close ends everything under way and waits for it. Nobody may use d at the same time or later.
func (d *Data) Close() {
	d.ending.Lock()
	d.stop()
	d.ending.Unlock()
	d.writer.Close()
	d.wg.Wait()
}

// pressure makes Run flush everything.
func (d *Data) pressure() {
	select {
	case d.kick <- struct{}{}:
	default:
	}
}

// Memory returns how many bytes dirty data and data under way take, the cache, and buffers
// that wait for their next use.
func (d *Data) Memory() (writes, cache, unused int64) {
	return d.mem.now(), d.cache.size(), d.pool.Held()
}

// get pins a file's state; nil if there is none and create is not set. put has to follow.
func (d *Data) get(ino lcfs.Ino, create bool) *file {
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

// pin is get for somebody who has a pin already.
func (d *Data) pin(f *file) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.pins++
}

func (d *Data) put(f *file) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.pins--
	if f.pins == 0 && f.clean() { // nobody else has it
		delete(d.files, f.ino)
	}
}

// budget counts bytes against a limit.
type budget struct {
	limit int64

	mu    sync.Mutex
	used  int64         // guarded by mu
	freed chan struct{} // closed when there is room again; nil if nobody waits; guarded by mu
}

// wait returns when there is room. Whoever then takes it may exceed the limit by one write.
// pressure is called while there is none.
func (b *budget) wait(ctx context.Context, pressure func()) error {
	for {
		b.mu.Lock()
		if b.used < b.limit {
			b.mu.Unlock()
			return nil
		}
		if b.freed == nil {
			b.freed = make(chan struct{})
		}
		freed := b.freed
		b.mu.Unlock()
		pressure()
		select {
		case <-freed:
		case <-ctx.Done():
			return lcfs.E("write", lcfs.Interrupted, ctx.Err())
		}
	}
}

// add counts n bytes more, or less. It reports whether somebody waits.
func (b *budget) add(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used += n
	if b.freed != nil && b.used < b.limit {
		close(b.freed)
		b.freed = nil
	}
	return b.freed != nil
}

func (b *budget) now() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}
