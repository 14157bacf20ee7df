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

type overdraftKey struct{}

// WithOverdraft returns a context with which writes never wait for memory. It is for the kernel's
// dirty pages at the end of a mount: they are in memory already, and would be lost otherwise.
func WithOverdraft(ctx context.Context) context.Context {
	return context.WithValue(ctx, overdraftKey{}, true)
}

// awaitRoom blocks until a party is within its share, and calls pressure while it is not. The
// caller may then exceed the share by one write of n bytes. Waiting writers all wake at once, so
// after a wait the bytes are counted here, and the caller adds only the difference.
func (b *budget) awaitRoom(ctx context.Context, who shares.Party, n int, pressure func()) (counted int64, err error) {
	for ; ; counted = int64(n) {
		b.mu.Lock()
		if b.Fits(who, 0) || ctx.Value(overdraftKey{}) != nil {
			b.Add(who, counted)
			b.mu.Unlock()
			return counted, nil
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
			return 0, lcfs.E("write", lcfs.Interrupted, ctx.Err())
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
