package wait

import (
	"sync"
	"time"
)

// began gives each process its own beat, so that the messages of many processes are spread.
var began = time.Now()

// Ticker is like time.Ticker, but after their first tick all Tickers of a process keep one beat. An
// idle process then wakes once for all of them; waking costs far more than a tick's work.
type Ticker struct {
	C <-chan time.Time

	mu    sync.Mutex
	timer *time.Timer // nil after Stop
}

// NewTicker returns a Ticker whose ticks are at most a period apart.
func NewTicker(period time.Duration) *Ticker {
	c := make(chan time.Time, 1)
	t := &Ticker{C: c}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(period, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer == nil {
			return
		}
		now := time.Now()
		t.timer.Reset(period - max(0, now.Sub(began))%period) // the clock of synctest is before began
		select {
		case c <- now:
		default:
		}
	})
	return t
}

// Stop ends the ticks. Call it once.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
	t.timer = nil
}
