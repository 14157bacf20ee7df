package wait

import (
	"context"
	"time"
)

// Sleep returns nil after d, or ctx.Err() as soon as ctx ends. If both have happened, it returns
// either.
func Sleep(ctx context.Context, d time.Duration) error {
	// In a synctest bubble, a timer that is already due runs on its caller's thread. Two of them at
	// once crash the race detector of Go 1.26 (go.dev/issue/78156).
	if d <= 0 {
		return ctx.Err()
	}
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
