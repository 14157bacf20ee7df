package platform

import (
	"sync"
	"time"
)

// leastSleep lies above the steps of a coarse wall clock, and far below the margin of a lease.
const leastSleep = 100 * time.Millisecond

// A sleepClock goes on while the machine sleeps. Go's monotonic clock may stop then, so the wall
// clock counts wherever it has moved clearly further. A wall clock that is set forward only ends
// leases early, and one that is set back has no effect.
type sleepClock struct {
	read func() (monotonic, wall time.Duration)

	mu    sync.Mutex
	began bool
	gap   time.Duration // from the monotonic clock to the wall clock, at the last reading
	slept time.Duration
}

func (c *sleepClock) now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	monotonic, wall := c.read()
	if jump := wall - monotonic - c.gap; c.began && jump > leastSleep {
		c.slept += jump
	}
	c.began, c.gap = true, wall-monotonic
	return monotonic + c.slept
}
