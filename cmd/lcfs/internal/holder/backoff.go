package holder

import "time"

const (
	// A fault counts as a failure if the worker has served for less than steadyAfter.
	steadyAfter = 2 * time.Second
	// The first failures cost no wait: a request that makes workers fail takes two of them.
	freeFailures = 3
	firstWait    = 100 * time.Millisecond
	// how long the holder waits at most, and how long it goes on, while no worker comes to serve
	longestWait, startPatience = 5 * time.Second, time.Minute
	// The same while workers serve and fail at once. Programs may still make progress then.
	longestFaultWait, faultPatience = time.Second, 5 * time.Minute
	// Memory counts as short until a worker has served for this long.
	fedAfter = 10 * time.Second
)

// restartBackoff decides when the next worker starts, and when the holder gives up.
type restartBackoff struct {
	failures  int       // in a row
	since     time.Time // of the first of these failures
	unserved  time.Time // since when no worker has served
	lastTries int       // workers that have ended since the holder was told to stop
	starved   int       // workers that have lacked memory, in quick succession
}

// delayAfterOOMKill takes note of a worker that has ended now for lack of memory, after
// delayAfterExit. The holder waits longer each time, but never gives up: memory may come back, and
// the unwritten data would not.
func (p *restartBackoff) delayAfterOOMKill(now, served time.Time) (wait time.Duration) {
	if !served.IsZero() && now.Sub(served) >= fedAfter {
		p.starved = 0
	}
	p.failures, p.unserved = 0, now
	if p.starved++; p.starved == 1 {
		return 0
	}
	return min(firstWait<<min(p.starved-2, 10), longestWait)
}

// delayAfterExit takes note of a worker that has ended now. served is zero if the worker never
// served.
func (p *restartBackoff) delayAfterExit(now, served time.Time, fault, stopping bool) (wait time.Duration, again bool) {
	if stopping {
		p.lastTries++
		return 0, p.lastTries <= freeFailures
	}
	longest := longestWait
	if !served.IsZero() {
		p.unserved, longest = now, longestFaultWait
		if !fault || now.Sub(served) >= steadyAfter {
			p.failures = 0
			return 0, true
		}
	}
	if p.failures++; p.failures == 1 {
		p.since = now
	}
	if p.failures <= freeFailures {
		return 0, true
	}
	wait = min(firstWait<<min(p.failures-freeFailures-1, 10), longest)
	return wait, now.Sub(p.unserved) < startPatience && now.Sub(p.since) < faultPatience
}
