package mounts

import (
	"sync"
	"time"
)

// stays is how long a goroutine waits for more work.
const stays = 100 * time.Millisecond

// line is work that is done in its order, by a goroutine that is there while there is any: most
// mounts do nothing most of the time, and there may be thousands.
type workQueue[T any] struct {
	run  func(func()) // starts a goroutine
	work func([]T)    // does what has gathered
	// The goroutine of a busy line stays for a moment after its work, unless this is closed: the
	// next one would have to let its stack grow again. nil: it ends at once.
	done <-chan struct{}

	mu      sync.Mutex
	todo    []T
	there   bool          // the line's goroutine
	working bool          // work is running, or is lent
	more    chan struct{} // something was added; has room for one
}

func (l *workQueue[T]) add(v T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.todo = append(l.todo, v)
	l.wake()
}

// lend is add, but if the line is idle the work on v is left to the caller, who has to run rest.
// Later work waits for that.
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

// wake has the goroutine work if there is work that nobody else will look at. mu is held.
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

// await reports whether there is more work within a moment. mu is held, but not while it waits.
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
