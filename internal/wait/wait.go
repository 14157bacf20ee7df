package wait

import (
	"context"
	"time"
)

// Sleep returns nil after d, or ctx.Err() as soon as ctx ends. If both have happened, it returns
// either.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Wake sends on c unless that would block. With a buffer of one, a busy receiver misses no wake-up,
// and gets several as one.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
