package filedata

import (
	"context"
	"sync"

	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
)

// budget counts the memory of dirty data and of data in flight, and lets writers wait for it.
type budget struct {
	*shares.Pool

	mu    sync.Mutex
	freed chan struct{} // closed when memory is freed; nil without waiters; guarded by mu
}

// wait blocks until a party is within its share, and calls pressure while it is not. The caller may
// then exceed the share by one write.
func (b *budget) wait(ctx context.Context, who shares.Party, pressure func()) error {
	for {
		b.mu.Lock()
		if b.Fits(who, 0) {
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

// add counts n more bytes; n may be negative. It reports whether a goroutine still waits for room.
func (b *budget) add(who shares.Party, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Add(who, n); n < 0 && b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
	return b.freed != nil
}
