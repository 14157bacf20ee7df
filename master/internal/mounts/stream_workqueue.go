package mounts

import (
	"sync"
	"time"

	"lcfs/pkg/wait"
)

// workerLinger is how long an idle worker waits for more work.
const workerLinger = 100 * time.Millisecond

// workQueue runs work in order, in a goroutine that exists only while there is work: there may be
// thousands of mounts, and most are idle most of the time.
type workQueue[T any] struct {
	run  func(func()) // starts a goroutine
	work func([]T)    // processes a batch
	// The worker lingers for a moment after its work, until done is closed: a new goroutine would
	// have to grow its stack again. If done is nil, the worker ends at once.
	done <-chan struct{}

	mu        sync.Mutex
	todo      []T
	hasWorker bool          // the worker goroutine exists
	working   bool          // work is running, in the worker or in a caller of addOrRunInCaller
	more      chan struct{} // signals added work; capacity 1
}

func (q *workQueue[T]) add(v T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.todo = append(q.todo, v)
	q.wakeWorker()
}

// addOrRunInCaller is like add, but if the queue is idle it leaves the work on v to the caller,
// which must run rest. Later work waits for rest.
func (q *workQueue[T]) addOrRunInCaller(v T) (rest func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.working || len(q.todo) > 0 {
		q.todo = append(q.todo, v)
		return nil
	}
	q.working = true
	return func() {
		q.work([]T{v})
		q.mu.Lock()
		defer q.mu.Unlock()
		q.working = false
		q.wakeWorker()
	}
}

// wakeWorker starts or signals the worker if there is work and none is running. The caller holds
// mu.
func (q *workQueue[T]) wakeWorker() {
	switch {
	case !q.hasWorkToStart():
	case !q.hasWorker:
		q.hasWorker, q.more = true, make(chan struct{}, 1)
		q.run(q.runWorker)
	default:
		wait.Wake(q.more)
	}
}

func (q *workQueue[T]) hasWorkToStart() bool { return len(q.todo) > 0 && !q.working }

func (q *workQueue[T]) runWorker() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.hasWorkToStart() || q.done != nil && q.awaitMoreWork() {
		todo := q.todo
		q.todo, q.working = nil, true
		q.mu.Unlock()
		q.work(todo)
		q.mu.Lock()
		q.working = false
	}
	q.hasWorker = false
}

// awaitMoreWork reports whether more work arrives within a moment. The caller holds mu, which is
// released while waiting.
func (q *workQueue[T]) awaitMoreWork() bool {
	late := time.NewTimer(workerLinger)
	defer late.Stop()
	for waiting := true; waiting && !q.hasWorkToStart(); {
		q.mu.Unlock()
		select {
		case <-q.more:
		case <-late.C:
			waiting = false
		case <-q.done:
			waiting = false
		}
		q.mu.Lock()
	}
	return q.hasWorkToStart()
}
