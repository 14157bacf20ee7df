package offsite

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	requestsAtOnce = 16
	largeAtOnce    = 4       // objects in memory that are larger than smallObject
	smallObject    = 1 << 20 // bytes
)

// forEach calls f for several items at once, until the first error.
func forEach[T any](ctx context.Context, items iter.Seq[T], f func(context.Context, T) error) error {
	group, inner := errgroup.WithContext(ctx)
	group.SetLimit(requestsAtOnce)
	for item := range items {
		if inner.Err() != nil {
			break
		}
		group.Go(func() error { return f(inner, item) })
	}
	if err := group.Wait(); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

// buffers limits the memory for large objects.
type buffers chan []byte

func newBuffers() buffers {
	b := make(buffers, largeAtOnce)
	for range largeAtOnce {
		b <- nil
	}
	return b
}

// take waits for a buffer of an object's size.
func (b buffers) take(r Ref) (buffer []byte, release func()) {
	if r.size() <= smallObject {
		return make([]byte, r.size()), func() {}
	}
	large := <-b
	if large == nil {
		large = make([]byte, MaxObjectSize)
	}
	return large[:r.size()], func() { b <- large }
}

// Progress tells another goroutine how far some work is. The work accepts nil.
type Progress struct {
	mu          sync.Mutex
	step        string
	done, total uint64
}

// Read returns the present step, and its bytes. The total is 0 if it is not known.
func (p *Progress) Read() (step string, doneBytes, totalBytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.step, p.done, p.total
}

func (p *Progress) beginStep(step string, total uint64) {
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.step, p.done, p.total = step, 0, total
	}
}

func (p *Progress) addBytes(n uint32) {
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.done += uint64(n)
	}
}

// upload counts an object's bytes as they leave: on a slow line, one object takes minutes. Repeated
// attempts together count no more than the object's length.
type upload struct {
	progress *Progress
	left     atomic.Int64
}

func (u *upload) Write(p []byte) (int, error) {
	n := int64(len(p))
	u.progress.addBytes(uint32(max(0, n+min(0, u.left.Add(-n)))))
	return len(p), nil
}
