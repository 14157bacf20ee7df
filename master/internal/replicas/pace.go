package replicas

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	paceMarks = 30              // one a second
	paceLeast = 3 * time.Second // a shorter span gives no usable rate
)

// copyRate measures how fast replicas are being copied.
type copyRate struct {
	copied *atomic.Uint64 // bytes

	mu    sync.Mutex
	marks []mark // samples from the last half minute with copies under way; guarded by mu
}

type mark struct {
	at     time.Time
	copied uint64
}

// note takes a sample, at most once a second. busy says that copies are under way.
func (p *copyRate) note(now time.Time, busy bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch n := len(p.marks); {
	case n > 0 && now.Sub(p.marks[n-1].at) < time.Second:
	case busy:
		p.marks = append(p.marks[max(0, n-paceMarks):], mark{now, p.copied.Load()})
	case n > 0 && now.Sub(p.marks[n-1].at) > paceMarks*time.Second/2:
		p.marks = nil
	}
}

// PerSecond returns the bytes copied per second, or 0 if the rate is unknown.
func (k *Manager) PerSecond() uint64 {
	p := &k.pace
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.marks) == 0 {
		return 0
	}
	first, last := p.marks[0], p.marks[len(p.marks)-1]
	if took := last.at.Sub(first.at); took >= paceLeast {
		return uint64(float64(last.copied-first.copied) / took.Seconds())
	}
	return 0
}
