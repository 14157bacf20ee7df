package diskcache

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/buf"
	"lcfs/pkg/client"
	"lcfs/pkg/wait"
)

const (
	maxRequests = 8                // at the disk at once, beside the writer's
	errorPause  = 2 * time.Second  // of reads, or of stores, after an error
	patience    = 30 * time.Second // of a caller that needs the disk's answer
)

var (
	errSilent = errors.New("the disk does not answer")
	errSlow   = errors.New("the disk is slower than the network, so reads skip it for now")
	errClosed = errors.New("the cache is closed")
)

// Config configures a Cache.
type Config struct {
	Dir string
	// Size limits the bytes in Dir; 0 = 10 GiB, or a tenth of the free space if that is less.
	Size   int64
	Memory int64 // bytes that may wait for the disk
	// Helper returns a command that calls Serve; nil = this process makes the system calls.
	Helper func() *exec.Cmd
	Line   func() client.Line
	Log    *slog.Logger
}

// Cache is one mount's access to a cache directory. Cache is safe for concurrent use.
type Cache struct {
	cfg     Config
	disk    disk
	buffers *buf.Pool
	slots   chan struct{} // has an element for each request of ask
	overdue atomic.Int32  // requests that have outlasted their callers' patience
	started atomic.Bool   // the disk has answered once
	surveys surveys
	pace    pace
	queue   queue
	reads   health
	writes  health
	closed  chan struct{}

	hit, missed, stored, dropped atomic.Int64 // see Counts
}

// Counts has the bytes that have passed a Cache.
type Counts struct {
	Hit, Missed     int64 // read from the disk, and from the servers
	Stored, Dropped int64 // written to the disk, and not written because it was too slow or failed
	Queued          int64 // memory that waits for the disk now
}

// New returns a Cache at once. The caller must call Close.
func New(cfg Config) *Cache {
	if cfg.Helper != nil {
		return newCache(cfg, newHelper(cfg))
	}
	return newCache(cfg, &store{dir: cfg.Dir, size: cfg.Size})
}

func newCache(cfg Config, d disk) *Cache {
	c := &Cache{cfg: cfg, disk: d, buffers: buf.New(cfg.Memory / 2), slots: make(chan struct{}, maxRequests),
		queue: queue{changes: make(chan change, maxQueued)}, closed: make(chan struct{}),
		pace: pace{service: assumedService}}
	go c.writeQueue()
	return c
}

// Close gives the disk maxDelay for the stores that wait.
func (c *Cache) Close() {
	_ = c.changeAndWait(context.Background(), maxDelay, request{Op: opTouch}, nil)
	close(c.closed)
	c.disk.close()
}

// Counts does not block.
func (c *Cache) Counts() Counts {
	return Counts{c.hit.Load(), c.missed.Load(), c.stored.Load(), c.dropped.Load(), c.queue.bytes.Load()}
}

// Problem returns the reason why the cache does not work fully now, or nil.
func (c *Cache) Problem() error {
	if c.overdue.Load() > 0 || c.queue.isStuck() {
		return errSilent
	}
	for _, h := range []*health{&c.writes, &c.reads} {
		if err := h.lastError(); err != nil {
			return err
		}
	}
	if c.pace.isPaused() {
		return errSlow
	}
	return nil
}

// MeasureUsage counts the files of the directory, and creates the directory if it is missing.
func (c *Cache) MeasureUsage(ctx context.Context) (u Usage, err error) {
	p := make([]byte, binary.Size(u))
	if err = c.askPatiently(ctx, request{Op: opMeasure}, p); err == nil {
		_, err = binary.Decode(p, binary.BigEndian, &u)
	}
	return u, err
}

// askPatiently is ask for a caller that needs the answer.
func (c *Cache) askPatiently(ctx context.Context, q request, dst []byte) error {
	late, watch := wait.After(patience)
	defer watch.Stop()
	return c.ask(ctx, late, q, dst)
}

// ask has the disk fill dst, and gives up when late is closed. The disk gets another buffer,
// because dst may hold the bytes of another file when a late answer comes.
func (c *Cache) ask(ctx context.Context, late <-chan struct{}, q request, dst []byte) error {
	select {
	case c.slots <- struct{}{}:
	case <-late:
		return errSilent
	case <-ctx.Done():
		return errSilent
	}
	p, answer := c.buffers.Get(len(dst)), make(chan error, 1)
	go func() {
		err := c.disk.perform(q, p)
		c.started.Store(true)
		answer <- err
		<-c.slots
	}()
	select {
	case err := <-answer:
		if err == nil {
			copy(dst, p)
		}
		c.buffers.Put(p)
		return err
	case <-late:
		c.overdue.Add(1)
		go func() {
			<-answer
			c.overdue.Add(-1)
		}()
	case <-ctx.Done():
	}
	return errSilent
}

// health has the outcome of the last read, or of the last write.
type health struct {
	mu               sync.Mutex
	err              error
	failedAt, logged time.Time
}

func (h *health) noteOutcome(cfg *Config, err error) {
	h.mu.Lock()
	tell := err != nil && time.Since(h.logged) > time.Hour
	if h.err = err; err != nil {
		h.failedAt = time.Now()
	}
	if tell {
		h.logged = h.failedAt
	}
	h.mu.Unlock()
	if tell {
		cfg.Log.Warn("the disk cache fails; the mount reads from the servers", "dir", cfg.Dir, "err", err)
	}
}

func (h *health) lastError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}

func (h *health) isPaused() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err != nil && time.Since(h.failedAt) < errorPause
}
