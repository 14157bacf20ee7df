package offsite

import (
	"context"
	"io"
	"sync"
	"time"

	"lcfs/pkg/wait"
)

// stepsPerSecond keeps each burst so short that other users of the line do not notice it.
const stepsPerSecond = 50

// Limiter limits the rate of all its readers together. A nil Limiter sets no limit.
type Limiter struct {
	rate int64 // bytes per second

	mu   sync.Mutex
	paid time.Time // when the rate allows all bytes that were read so far
}

// NewLimiter returns a Limiter, or nil if the rate is not positive.
func NewLimiter(bytesPerSecond int64) *Limiter {
	if bytesPerSecond <= 0 {
		return nil
	}
	return &Limiter{rate: bytesPerSecond}
}

// uploadKey is the key of a context's *upload.
type uploadKey struct{}

// Pace returns a reader of r that keeps the limit, and fails once ctx has ended. A Destination
// sends each attempt of a Put through it, so it also tells a run's Progress.
func (l *Limiter) Pace(ctx context.Context, r io.Reader) io.Reader {
	if u, ok := ctx.Value(uploadKey{}).(*upload); ok {
		r = io.TeeReader(r, u)
	}
	return &pacedReader{ctx, l, r}
}

// reserve returns how long n bytes have to wait. A pause earns credit for one step, which makes up
// for late timers.
func (l *Limiter) reserve(n int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if earliest := time.Now().Add(-time.Second / stepsPerSecond); l.paid.Before(earliest) {
		l.paid = earliest
	}
	l.paid = l.paid.Add(time.Duration(n) * time.Second / time.Duration(l.rate))
	return time.Until(l.paid)
}

type pacedReader struct {
	ctx   context.Context
	limit *Limiter
	from  io.Reader
}

func (r *pacedReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	if r.limit == nil {
		return r.from.Read(p)
	}
	n, err := r.from.Read(p[:min(int64(len(p)), r.limit.rate/stepsPerSecond+1)])
	if n > 0 && wait.Sleep(r.ctx, r.limit.reserve(n)) != nil {
		return 0, r.ctx.Err()
	}
	return n, err
}
