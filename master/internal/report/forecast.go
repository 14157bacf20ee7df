package report

import (
	"sync"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
)

const (
	leastSeen = 6 * time.Hour       // of samples that a forecast needs
	soon      = 30 * 24 * time.Hour // a later date is not reported
)

// forecast caches fullOn for the last day. Reading a day's samples keeps the state from applying
// commands, and tools ask for the status every few seconds; so the forecast reads them only when
// there may be a new sample.
type forecast struct {
	mu   sync.Mutex
	full time.Time
	at   time.Time // when full was computed
	// from is when shards last turned into replicas. That fills the disks fast and then ends, so
	// earlier samples say nothing about the future.
	from time.Time
}

func (f *forecast) get(t *term.Term, coding *status.Coding) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if !coding.On() && coding.HasShards() {
		f.full, f.from = time.Time{}, now
	} else if now.Sub(f.at) >= state.SampleEvery {
		var day []events.Minute
		t.View(func(v *state.View) { day = events.Minutes(v, now.Add(-min(24*time.Hour, now.Sub(f.from)))) })
		f.full, f.at = predictFullTime(day), now
	}
	return f.full
}

// predictFullTime returns when the chunkservers' disks will be full if they go on filling as they
// did in minutes. It returns the zero time if that is not soon, or if there are too few samples.
func predictFullTime(minutes []events.Minute) time.Time {
	if len(minutes) == 0 {
		return time.Time{}
	}
	last := minutes[len(minutes)-1]
	first := len(minutes) - 1 // the first sample with the present capacity
	for first > 0 && minutes[first-1].Capacity == last.Capacity {
		first--
	}
	seen := minutes[first:]
	if last.At.Sub(seen[0].At) < leastSeen {
		return time.Time{}
	}
	// compare the means of both halves, so that short-lived files count little
	before, after := meanUsage(seen[:len(seen)/2]), meanUsage(seen[len(seen)/2:])
	rate := (after.used - before.used) / (after.at - before.at) // bytes a second
	left := float64(last.Capacity) - float64(last.Used)
	if rate <= 0 || left/rate > soon.Seconds() {
		return time.Time{}
	}
	return last.At.Add(time.Duration(left / rate * float64(time.Second)))
}

type usagePoint struct{ at, used float64 }

func meanUsage(minutes []events.Minute) (p usagePoint) {
	for _, m := range minutes {
		p.at += float64(m.At.Unix()) / float64(len(minutes))
		p.used += float64(m.Used) / float64(len(minutes))
	}
	return p
}
