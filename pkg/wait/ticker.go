package wait

import (
	"sync"
	"time"
)

// began gives each process its own beat. If the mounts of a machine shared one, a hundred of them
// would take all processors at once, and stall the mount that has work.
var began = time.Now()

// Ticker is like time.Ticker, but after their first tick all Tickers of a process keep one beat. An
// idle process then wakes once for all of them; waking costs far more than a tick's work.
type Ticker struct {
	C <-chan time.Time

	mu    sync.Mutex
	timer *time.Timer // nil after Stop
}

// NewTicker returns a Ticker whose ticks are at most a period apart.
func NewTicker(period time.Duration) *Ticker { return (*Loops)(nil).NewTicker(period) }

// NewTicker returns a Ticker whose ticks are at most a period apart while the loops are awake.
func (l *Loops) NewTicker(period time.Duration) *Ticker {
	c := make(chan time.Time, 1)
	t := &Ticker{C: c}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = l.afterFunc(period, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer == nil {
			return
		}
		now := time.Now()
		t.timer.Reset(untilBeat(now, period))
		select {
		case c <- now:
		default:
		}
	})
	return t
}

// untilBeat returns the time from now to the next beat. The clock of synctest has no monotonic
// reading, and gets no beat from the real one: a simulation must not depend on when it runs.
func untilBeat(now time.Time, period time.Duration) time.Duration {
	isMonotonic := func(t time.Time) bool { return t != t.Round(0) }
	if isMonotonic(now) != isMonotonic(began) {
		return period
	}
	return period - now.Sub(began)%period
}

// Stop ends the ticks. Call it once.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
	t.timer = nil
}
