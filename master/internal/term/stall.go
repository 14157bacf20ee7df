package term

import (
	"sync"
	"time"
)

const (
	stallCheckEvery = 250 * time.Millisecond
	shortestStall   = time.Second
)

// Stall is a time in which this process did not run: its machine was paused, swapping or
// overloaded. The members seem silent afterwards, until the leader has read their messages.
type Stall struct{ Began, Ended time.Time }

// stallWatch finds stalls as gaps between its checks.
type stallWatch struct {
	mu      sync.Mutex
	checked time.Time // zero unless WatchStalls runs
	last    Stall
	lost    time.Duration // in all stalls
}

// check records that the process runs now. Each caller checks by itself, because it may wake from a
// stall before WatchStalls does.
func (w *stallWatch) check() (last Stall, running time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.checked.IsZero() {
		return Stall{}, now
	}
	if gap := now.Sub(w.checked); gap >= shortestStall {
		w.last = Stall{w.checked, now}
		w.lost += gap - stallCheckEvery
	}
	w.checked = now
	return w.last, now.Add(-w.lost)
}

// WatchStalls looks for stalls until the term ends.
func (t *Term) WatchStalls() {
	t.stalls.mu.Lock()
	t.stalls.checked = time.Now()
	t.stalls.mu.Unlock()
	for t.Sleep(stallCheckEvery) {
		t.stalls.check()
	}
}

// LastStall returns the last stall of this term, or the zero Stall.
func (t *Term) LastStall() Stall {
	last, _ := t.stalls.check()
	return last
}

// RunningClock reads a clock that stops during stalls. It measures the silence of members, and its
// times can only be compared with one another.
func (t *Term) RunningClock() time.Time {
	_, running := t.stalls.check()
	return running
}
