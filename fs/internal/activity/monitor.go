package activity

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/waits"
	"lcfs/internal/top"
	"lcfs/pkg/lcfs"
)

const (
	sampleLength = 2 * time.Second
	keptFor      = 5 * time.Second // after its end
	maxThreads   = 4096            // in one sample; also the limit of users
	maxDirs      = 4096
)

// Call describes one request of the kernel.
type Call struct {
	Thread uint32   // 0: unknown
	UID    uint32   // caller.NoID: the request lacks it
	Dir    lcfs.Ino // 0: unknown
	// Clock is nil if the call has not waited.
	Clock         *waits.Clock
	Read, Written int // bytes
}

// Source returns the calls that wait now.
type Source func() []Call

// Monitor takes the samples of one mount. It is safe for concurrent use.
type Monitor struct {
	waiting    Source
	isSampling atomic.Bool

	mu       sync.Mutex
	number   uint64  // of the latest sample
	current  *Sample // nil between samples
	isWanted bool    // a viewer waits for the sample after the current one
	last     *Sample
}

// NewMonitor returns a Monitor that counts nothing yet.
func NewMonitor(waiting Source) *Monitor {
	// the numbers differ from those of the previous process
	return &Monitor{waiting: waiting, number: uint64(rand.Uint32())}
}

// Request returns a sample of which at least half lies ahead.
func (m *Monitor) Request() top.Ticket {
	waiting := m.waiting()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current == nil {
		m.beginSample(waiting)
	}
	left := max(0, sampleLength-time.Since(m.current.began))
	if left >= sampleLength/2 {
		return top.Ticket{Number: m.number, Wait: left}
	}
	m.isWanted = true
	return top.Ticket{Number: m.number + 1, Wait: left + sampleLength}
}

// beginSample is called with mu held.
func (m *Monitor) beginSample(waiting []Call) {
	m.number++
	m.current, m.isWanted = newSample(m.number), false
	for _, c := range waiting {
		c.Clock.Take() // the time before the sample
	}
	m.isSampling.Store(true)
	time.AfterFunc(sampleLength, m.endSample)
}

func (m *Monitor) endSample() {
	waiting := m.waiting()
	for _, c := range waiting {
		m.add(c, 0)
	}
	m.mu.Lock()
	s := m.current
	s.ended, m.current, m.last = time.Now(), nil, s
	if m.isWanted {
		m.beginSample(waiting)
	} else {
		m.isSampling.Store(false)
	}
	m.mu.Unlock()
	s.groupByProgram()
	close(s.done)
	time.AfterFunc(keptFor, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.last == s {
			m.last = nil
		}
	})
}

// Await returns a sample when it has ended. Kind Stale: the sample is unknown, or is gone.
func (m *Monitor) Await(ctx context.Context, number uint64) (*Sample, error) {
	m.mu.Lock()
	s := m.current
	if m.last != nil && m.last.number == number {
		s = m.last
	}
	m.mu.Unlock()
	if s == nil || s.number != number {
		return nil, lcfs.E("read sample", lcfs.Stale, nil)
	}
	select {
	case <-s.done:
		return s, nil
	case <-ctx.Done():
		return nil, lcfs.E("read sample", lcfs.Interrupted, ctx.Err())
	}
}

// IsSampling reports whether Add counts calls. It takes no lock.
func (m *Monitor) IsSampling() bool { return m.isSampling.Load() }

// Add counts a call that has ended. Call it before the answer, while the program still exists.
func (m *Monitor) Add(c Call) { m.add(c, 1) }

func (m *Monitor) add(c Call, ended int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := threadKey{c.Thread, c.UID}
	s := m.current
	if s == nil {
		return
	}
	row := s.threads[key]
	if row == nil {
		isFull := len(s.threads) >= maxThreads
		m.mu.Unlock()
		p := identify(key, isFull)
		m.mu.Lock()
		if s != m.current {
			return
		}
		row = s.addThread(key, p)
	}
	s.addCall(row, c, ended)
}

// identify returns the process of a thread. For a full table, it returns only the user.
func identify(key threadKey, isFull bool) caller.Process {
	p, ok := caller.ProcessOf(key.thread)
	if !ok || key.uid != caller.NoID {
		p.UID = key.uid
	}
	if isFull {
		return caller.Process{UID: p.UID}
	}
	return p
}
