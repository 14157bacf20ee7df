package mounts

import (
	"sync"
	"time"
)

// stays is how long an idle worker waits for more work.
const stays = 100 * time.Millisecond

// workQueue runs work in order, in a goroutine that exists only while there is work: there may be
// thousands of mounts, and most are idle most of the time.
type workQueue[T any] struct {
	run  func(func()) // starts a goroutine
	work func([]T)    // processes a batch
	// The worker lingers for a moment after its work, until done is closed: a new goroutine would
	// have to grow its stack again. If done is nil, the worker ends at once.
	done <-chan struct{}

	mu      sync.Mutex
	todo    []T
	there   bool          // the worker goroutine exists
	working bool          // work is running, in the worker or in a caller of lend
	more    chan struct{} // signals added work; capacity 1
}

func (l *workQueue[T]) add(v T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.todo = append(l.todo, v)
	l.wake()
}

// lend is like add, but if the queue is idle it leaves the work on v to the caller, which must run
// rest. Later work waits for rest.
func (l *workQueue[T]) lend(v T) (rest func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.working || len(l.todo) > 0 {
		l.todo = append(l.todo, v)
		return nil
	}
	l.working = true
	return func() {
		l.work([]T{v})
		l.mu.Lock()
		defer l.mu.Unlock()
		l.working = false
		l.wake()
	}
}

// wake starts or signals the worker if there is work and none is running. The caller holds mu.
func (l *workQueue[T]) wake() {
	switch {
	case !l.due():
	case !l.there:
		l.there, l.more = true, make(chan struct{}, 1)
		l.run(l.all)
	default:
		select {
		case l.more <- struct{}{}:
		default:
		}
	}
}

func (l *workQueue[T]) due() bool { return len(l.todo) > 0 && !l.working }

func (l *workQueue[T]) all() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.due() || l.done != nil && l.await() {
		todo := l.todo
		l.todo, l.working = nil, true
		l.mu.Unlock()
		l.work(todo)
		l.mu.Lock()
		l.working = false
	}
	l.there = false
}

// await reports whether more work arrives within a moment. The caller holds mu; await releases it
// while waiting.
func (l *workQueue[T]) await() bool {
	late := time.NewTimer(stays)
	defer late.Stop()
	for wait := true; wait && !l.due(); {
		l.mu.Unlock()
		select {
		case <-l.more:
		case <-late.C:
			wait = false
		case <-l.done:
			wait = false
		}
		l.mu.Lock()
	}
	return l.due()
}
