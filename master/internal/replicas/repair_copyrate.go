package replicas

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	rateMarks = 30              // one a second
	rateLeast = 3 * time.Second // a shorter span gives no usable rate
)

// copyRate measures how fast replicas are being copied.
type copyRate struct {
	copied *atomic.Uint64 // bytes

	mu    sync.Mutex
	marks []copySample // samples from the last half minute with copies under way; guarded by mu
}

type copySample struct {
	at     time.Time
	copied uint64
}

// takeSample takes a sample, at most once a second. busy says that copies are under way.
func (r *copyRate) takeSample(now time.Time, busy bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n := len(r.marks); {
	case n > 0 && now.Sub(r.marks[n-1].at) < time.Second:
	case busy:
		r.marks = append(r.marks[max(0, n-rateMarks):], copySample{now, r.copied.Load()})
	case n > 0 && now.Sub(r.marks[n-1].at) > rateMarks*time.Second/2:
		r.marks = nil
	}
}

// PerSecond returns the bytes copied per second, or 0 if the rate is unknown.
func (m *Manager) PerSecond() uint64 {
	r := &m.rate
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.marks) == 0 {
		return 0
	}
	first, last := r.marks[0], r.marks[len(r.marks)-1]
	if took := last.at.Sub(first.at); took >= rateLeast {
		return uint64(float64(last.copied-first.copied) / took.Seconds())
	}
	return 0
}
