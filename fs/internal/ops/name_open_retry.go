package ops

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// openPause is how long a turn waits for the next request of a second try. None may come: the
// kernel does not tell whether the program would create a missing file.
const openPause = 50 * time.Millisecond

// OpenRetries keeps other mounts from changing a directory while the kernel repeats an open(2). The
// kernel looks a name up, and then opens or creates the file. If another mount removes or creates
// it in between, the kernel tries only once more, after ESTALE. It is safe for concurrent use.
type OpenRetries struct {
	db    *metadata.DB
	count atomic.Int32 // of byThread

	mu       sync.Mutex
	byThread map[uint32]*openRetry
}

type openRetry struct {
	turn  metadata.Turn
	pause *time.Timer // ends the retry; stands while a request of the thread is under way
}

// NewOpenRetries returns the OpenRetries for one connection to the kernel.
func (v *Volume) NewOpenRetries() *OpenRetries {
	return &OpenRetries{db: v.db, byThread: map[uint32]*openRetry{}}
}

// Begin takes a turn on the directory in which a thread's first try has failed. If it cannot, the
// second try goes without one.
func (o *OpenRetries) Begin(ctx context.Context, thread uint32, dir lcfs.Ino) {
	turn, err := o.db.TakeTurn(ctx, dir)
	if err != nil {
		return
	}
	o.End(thread) // threads in another namespace all have the number 0
	o.mu.Lock()
	defer o.mu.Unlock()
	o.byThread[thread] = &openRetry{turn, time.AfterFunc(openPause, func() { o.End(thread) })}
	o.count.Add(1)
}

// BeginRequest reports whether a request of the thread belongs to a second try. If so, the caller
// must call EndRequest or End afterwards.
func (o *OpenRetries) BeginRequest(thread uint32) bool {
	if o.count.Load() == 0 {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	retry := o.byThread[thread]
	return retry != nil && retry.pause.Stop()
}

// EndRequest ends a request after which the second try may go on.
func (o *OpenRetries) EndRequest(thread uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if retry := o.byThread[thread]; retry != nil {
		retry.pause.Reset(openPause)
	}
}

// End ends the second try of a thread, if there is one.
func (o *OpenRetries) End(thread uint32) {
	o.mu.Lock()
	retry := o.byThread[thread]
	delete(o.byThread, thread)
	o.mu.Unlock()
	if retry != nil {
		o.count.Add(-1)
		retry.pause.Stop()
		o.db.EndTurn(retry.turn)
	}
}
