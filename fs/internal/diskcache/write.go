package diskcache

import (
	"context"
	"sync/atomic"
	"time"

	"lcfs/pkg/wait"
)

const (
	maxQueued  = 2048 // changes that wait for the disk
	stuckAfter = 5 * time.Second
	// defaultRate limits the bytes per second that a cache of the default size stores. On a faster
	// line the processor limits a transfer, and the copies would slow it.
	defaultRate = 128 << 20
)

// change is a request that waits for the writer.
type change struct {
	request
	data []byte
	done chan error // nil: no caller waits, and data is from reserveBuffer
}

// queue holds the changes for the disk, in their order.
type queue struct {
	changes chan change
	bytes   atomic.Int64                   // that reserveBuffer has given out
	request atomic.Pointer[wait.Stopwatch] // of the writer's request; nil = none

	second, admitted atomic.Int64 // the present second, and its bytes so far
}

func (q *queue) isStuck() bool {
	watch := q.request.Load()
	return watch != nil && watch.Elapsed() > stuckAfter
}

func (q *queue) exceedsDefaultRate(n int) bool {
	if now := time.Now().Unix(); q.second.Swap(now) != now {
		q.admitted.Store(0)
	}
	return q.admitted.Add(int64(n)) > defaultRate
}

// Store copies sealed blocks for the disk, or drops them. It does not block.
func (c *Cache) Store(name Name, off uint32, sealed []byte) {
	if p := c.reserveBuffer(len(sealed)); p != nil {
		copy(p, sealed)
		c.enqueue(request{opWrite, name, off}, p)
	}
}

// Truncate drops the bytes of a chunk from off on. It does not block.
func (c *Cache) Truncate(name Name, off uint32) { c.enqueue(request{opTruncate, name, off}, nil) }

// Touch waits for all earlier stores, and makes a chunk the last one to be evicted.
func (c *Cache) Touch(ctx context.Context, name Name) error {
	return c.changeAndWait(ctx, patience, request{Op: opTouch, Name: name}, nil)
}

// reserveBuffer returns a buffer for enqueue or releaseBuffer, or nil if the bytes are dropped.
// Stores leave half of the queue to the other changes.
func (c *Cache) reserveBuffer(n int) []byte {
	q := &c.queue
	if q.bytes.Load()+int64(n) > c.cfg.Memory || len(q.changes) >= maxQueued/2 || c.writes.isPaused() ||
		c.cfg.Size == 0 && (c.pace.isPaused() || q.exceedsDefaultRate(n)) {
		c.dropped.Add(int64(n))
		return nil
	}
	p := c.buffers.Get(n)
	q.bytes.Add(int64(cap(p)))
	return p
}

func (c *Cache) releaseBuffer(p []byte) {
	c.queue.bytes.Add(-int64(cap(p)))
	c.buffers.Put(p)
}

func (c *Cache) enqueue(q request, p []byte) {
	select {
	case c.queue.changes <- change{request: q, data: p}:
	default:
		c.dropped.Add(int64(len(p)))
		c.releaseBuffer(p)
	}
}

// changeAndWait queues a change, and waits for its outcome. It keeps p.
func (c *Cache) changeAndWait(ctx context.Context, limit time.Duration, q request, p []byte) error {
	ctx, cancel := wait.WithTimeout(ctx, limit)
	defer cancel()
	done := make(chan error, 1)
	for changes := c.queue.changes; !c.queue.isStuck(); {
		select {
		case changes <- change{q, p, done}:
			changes = nil
		case err := <-done:
			return err
		case <-ctx.Done():
			return errSilent
		case <-c.closed:
			return errClosed
		}
	}
	return errSilent
}

// writeQueue is the writer's goroutine.
func (c *Cache) writeQueue() {
	for {
		select {
		case <-c.closed:
			return
		case next := <-c.queue.changes:
			if err := c.applyChange(next); next.done != nil {
				next.done <- err
			} else {
				c.releaseBuffer(next.data)
			}
		}
	}
}

func (c *Cache) applyChange(next change) error {
	c.queue.request.Store(wait.StartStopwatch())
	err := c.disk.perform(next.request, next.data)
	c.queue.request.Swap(nil).Stop()
	if next.Op != opWrite || err == errClosed {
		return err
	}
	if c.writes.noteOutcome(&c.cfg, err); err != nil {
		c.dropped.Add(int64(len(next.data)))
		return err
	}
	c.stored.Add(int64(len(next.data)))
	c.surveys.noteWrite(next.Name, next.Off, len(next.data))
	return nil
}
