package filedata

import (
	"context"
	"sync"

	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
)

// budget counts the memory of dirty data and of data in flight, and lets writers wait for it.
type budget struct {
	*shares.Pool
	allowed func() int64 // the limit for written; it takes no lock

	mu      sync.Mutex
	written int64         // the part of the pool that holds the writes of programs; guarded by mu
	filled  int64         // written after the last large write, or its lowest value since; guarded by mu
	freed   chan struct{} // closed when memory is freed; nil without waiters; guarded by mu
}

// largeWrite is the size from which on several writes at once could far exceed a low limit.
const largeWrite = 64 << 10

type overdraftKey struct{}

// WithOverdraft returns a context with which writes never wait for memory. It is for the kernel's
// dirty pages at the end of a mount: they are in memory already, and would be lost otherwise.
func WithOverdraft(ctx context.Context) context.Context {
	return context.WithValue(ctx, overdraftKey{}, true)
}

// awaitRoom blocks until a party has room, and calls pressure while it has none. The caller may
// then exceed the room by one write of n bytes. Waiting writers all wake at once, so after a wait
// the bytes are counted here, as those of a large write are. The caller adds only the difference.
func (b *budget) awaitRoom(ctx context.Context, who shares.Party, n int, pressure func()) (counted int64, err error) {
	if n >= largeWrite {
		counted = int64(n)
	}
	for ; ; counted = int64(n) {
		b.mu.Lock()
		if b.hasRoom(who, n) || ctx.Value(overdraftKey{}) != nil {
			b.Add(who, counted)
			b.written += counted
			if n >= largeWrite {
				b.filled = b.written
			}
			b.mu.Unlock()
			return counted, nil
		}
		if b.freed == nil {
			b.freed = make(chan struct{})
		}
		freed := b.freed
		b.mu.Unlock()
		pressure()
		if err := awaitUpload(ctx, "write", freed); err != nil {
			return 0, err
		}
	}
}

// awaitUpload waits for an event that needs written bytes on the servers.
func awaitUpload(ctx context.Context, op string, done <-chan struct{}) error {
	defer waits.For(ctx, waits.Upload).End()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return lcfs.E(op, lcfs.Interrupted, ctx.Err())
	}
}

// hasRoom reports whether a party is within its share of the memory, and of the line. An upload
// keeps the line's share full, so small writes get an eighth more. The caller holds mu.
func (b *budget) hasRoom(who shares.Party, n int) bool {
	allowed := b.allowed()
	fitsBesideUpload := n < largeWrite && b.written < b.filled+allowed/8
	fitsLine := b.written < allowed || b.Held(who) < allowed/8 || fitsBesideUpload
	return fitsLine && b.Fits(who, 0)
}

// add counts n more bytes of a program's writes; n may be negative. It reports whether a goroutine
// still waits for room.
func (b *budget) add(who shares.Party, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.written += n
	b.Add(who, n)
	if n < 0 {
		b.filled = min(b.filled, b.written)
		b.wakeLocked()
	}
	return b.freed != nil
}

// addOwn is add for the memory of the mount's own work, such as compaction.
func (b *budget) addOwn(n int64) {
	b.Add(shares.Party{}, n)
	if n < 0 {
		b.wakeWriters()
	}
}

func (b *budget) writtenBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.written
}

// wakeWriters has the waiting writers look for room again.
func (b *budget) wakeWriters() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wakeLocked()
}

func (b *budget) wakeLocked() {
	if b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
}
