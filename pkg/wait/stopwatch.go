package wait

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A step is the time between two checks of a Stopwatch.
	shortestStep, longestStep = time.Millisecond, 250 * time.Millisecond

	stepsPerLimit = 10
	stallSteps    = 4 // a gap of so many steps between two checks is a stall
)

// Stall is a time in which this process did not run.
type Stall struct{ Began, Ended time.Time }

// Stopwatch counts the time in which this process runs. It finds stalls as gaps between its checks,
// and counts each stall as one step. The checks wake the process, so stop a Stopwatch when the wait
// is over. The zero value is stopped. Stopwatch is safe for concurrent use.
type Stopwatch struct {
	mu      sync.Mutex
	limit   time.Duration
	atLimit func()      // nil: there is no limit
	timer   *time.Timer // of the next check; nil before the first Start
	running bool
	step    time.Duration
	began   time.Time // by Now
	checked time.Time
	lost    time.Duration // in all stalls
	last    Stall
}

// StartStopwatch returns a running Stopwatch.
func StartStopwatch() *Stopwatch { return AfterFunc(0, nil) }

// AfterFunc calls f in its own goroutine once the process has run for limit, unless the Stopwatch
// is stopped before.
func AfterFunc(limit time.Duration, f func()) *Stopwatch {
	w := &Stopwatch{limit: limit, atLimit: f}
	w.Start()
	return w
}

// After is like AfterFunc, but closes late. Do not restart its Stopwatch.
func After(limit time.Duration) (late <-chan struct{}, w *Stopwatch) {
	c := make(chan struct{})
	return c, AfterFunc(limit, func() { close(c) })
}

// Start starts or restarts a Stopwatch. Elapsed and any limit begin anew, while Now goes on.
func (w *Stopwatch) Start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.atLimit == nil {
		w.limit = math.MaxInt64
	}
	w.began = w.checkForStall()
	w.running, w.step = true, min(max(w.limit/stepsPerLimit, shortestStep), longestStep)
	if w.timer != nil {
		w.timer.Reset(min(w.step, w.limit))
		return
	}
	w.timer = time.AfterFunc(min(w.step, w.limit), func() {
		if w.hasReachedLimit() {
			w.atLimit()
		}
	})
}

// Run keeps a stopped Stopwatch without a limit running until ctx ends. Its checks rest with the
// Loops of ctx, so a rest counts as a stall.
func (w *Stopwatch) Run(ctx context.Context) {
	w.mu.Lock()
	w.began = w.checkForStall()
	w.running, w.step = true, longestStep
	w.mu.Unlock()
	defer w.Stop()
	tick := LoopsOf(ctx).NewTicker(longestStep)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			w.Now()
		}
	}
}

// hasReachedLimit stops a Stopwatch at its limit, and otherwise schedules its next check.
func (w *Stopwatch) hasReachedLimit() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.running {
		return false
	}
	if left := w.limit - w.checkForStall().Sub(w.began); left > 0 {
		w.timer.Reset(min(w.step, left))
		return false
	}
	w.running = false
	return true
}

// checkForStall records that the process runs, and returns Now. Each reader checks by itself,
// because it may wake from a stall before the timer does. The caller holds w.mu.
func (w *Stopwatch) checkForStall() time.Time {
	now := readClock()
	if gap := now.Sub(w.checked); w.running && gap >= stallSteps*w.step {
		w.last = Stall{w.checked, now}
		w.lost += gap - w.step
	}
	w.checked = now
	return now.Add(-w.lost)
}

// Stop ends the checks, and reports whether the Stopwatch was running. Later stalls count as time.
func (w *Stopwatch) Stop() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.running {
		return false
	}
	if w.timer != nil {
		w.timer.Stop()
	}
	w.checkForStall()
	w.running = false
	return true
}

// Now reads a clock that stops during stalls. Its times can only be compared with one another.
func (w *Stopwatch) Now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.checkForStall()
}

// Elapsed returns how long the process has run since the start of the Stopwatch.
func (w *Stopwatch) Elapsed() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.checkForStall().Sub(w.began)
}

// LastStall returns the last stall that the Stopwatch has found, or the zero Stall.
func (w *Stopwatch) LastStall() Stall {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checkForStall()
	return w.last
}

// WithTimeout is like context.WithTimeout, but counts only the time in which the process runs. So
// the context has no Deadline of its own.
func WithTimeout(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	if limit <= 0 {
		cancel(context.DeadlineExceeded)
	}
	w := AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	return timeoutContext{ctx, parent}, func() {
		w.Stop()
		cancel(nil)
	}
}

// timeoutContext ends with DeadlineExceeded, where its inner context ends with Canceled.
type timeoutContext struct {
	context.Context
	parent context.Context
}

func (c timeoutContext) Err() error {
	if context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}

// Value hides the inner context, or derived contexts would take their error from there.
func (c timeoutContext) Value(key any) any { return c.parent.Value(key) }

// feignedStall has the stall that a test feigns now, or nil.
var feignedStall atomic.Pointer[Stall]

func readClock() time.Time {
	now := time.Now()
	if s := feignedStall.Load(); s != nil && now.Before(s.Ended) {
		return s.Began
	}
	return now
}

// FeignStall is a fault for tests in virtual time, where no timer is ever late. It sleeps for d,
// and every Stopwatch of the process sees that time as a stall. So the test must not be parallel.
func FeignStall(d time.Duration) {
	now := time.Now()
	feignedStall.Store(&Stall{now, now.Add(d)})
	defer feignedStall.Store(nil)
	time.Sleep(d)
}
