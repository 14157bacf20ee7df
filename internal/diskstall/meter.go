package diskstall

import (
	"math"
	"slices"
	"sync"
	"time"
)

const (
	step          = 500 * time.Millisecond // between two checks
	shortestStall = 2 * time.Second        // a busy disk may need nearly so long to flush its cache

	// Window is the time in which stalls count.
	Window = 2 * time.Minute

	leastStalls = 3
	namedFrom   = 30 * time.Second // of stalls in the Window
	namedUntil  = 10 * time.Second

	busyHalfLife = 3 * time.Second
)

// Meter measures the stalls of one disk. The zero value looks at all devices of the machine. Meter
// is safe for concurrent use.
type Meter struct {
	// Device tells whether the disk works. Set it before the first write.
	Device Device

	mu      sync.Mutex
	isArmed bool   // a check is due, or runs
	checks  uint64 // so far
	young   int    // waiting writes that have begun since the last check
	old     int    // the other waiting writes
	checked time.Time
	done    uint64        // the device's count at the last check that found a waiting write
	silence time.Duration // a write has waited so long, and the device has done nothing
	current time.Duration // the silences that count, since a long write last ended
	stalls  []stall       // in the Window, the oldest first
	isNamed bool
	busy    float64   // the share of the recent time in which a write has waited
	weighed time.Time // up to which busy counts
}

type stall struct {
	ended  time.Time
	length time.Duration
}

// BeginWrite records that a write waits for the disk, until end is called.
func (m *Meter) BeginWrite() (end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateBusy()
	m.young++
	if !m.isArmed {
		m.isArmed = true
		time.AfterFunc(step, m.check)
	}
	began := m.checks
	return func() { m.endWrite(began) }
}

func (m *Meter) endWrite(began uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateBusy()
	if began == m.checks {
		m.young--
	} else {
		m.old--
	}
	if m.checks-began < 2 { // a short write may not have reached the disk at all
		return
	}
	m.endSilence()
	if m.current > 0 {
		m.stalls, m.current = append(m.stalls, stall{time.Now(), m.current}), 0
		m.judgeStalls()
	}
}

// check counts the last step as silence, if a write has waited through it beside an idle device.
func (m *Meter) check() {
	m.mu.Lock()
	m.isArmed = m.young+m.old > 0
	isWaiting := m.isArmed
	m.mu.Unlock()
	if !isWaiting {
		return
	}
	done, idle := m.Device.countRequests()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.old > 0 && done-m.done <= idle {
		m.silence += min(time.Since(m.checked), 2*step)
	} else {
		m.endSilence()
	}
	m.checks, m.checked, m.done = m.checks+1, time.Now(), done
	m.old, m.young = m.old+m.young, 0
	time.AfterFunc(step, m.check)
}

func (m *Meter) endSilence() {
	if m.silence >= shortestStall {
		m.current += m.silence
	}
	m.silence = 0
}

// Stalled returns the time that the disk has lost to stalls within the Window. It returns 0 unless
// the disk stalls again and again.
func (m *Meter) Stalled() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.judgeStalls()
}

// judgeStalls forgets the old stalls, and returns Stalled. The caller holds m.mu.
func (m *Meter) judgeStalls() (sum time.Duration) {
	m.stalls = slices.DeleteFunc(m.stalls, func(s stall) bool { return time.Since(s.ended) >= Window })
	for _, s := range m.stalls {
		sum += s.length
	}
	begins := len(m.stalls) >= leastStalls && sum >= namedFrom
	lasts := m.isNamed && sum >= namedUntil
	if m.isNamed = begins || lasts; !m.isNamed {
		return 0
	}
	return min(sum, Window)
}

// BusyPercent returns the share of the last seconds in which a write has waited for the disk.
func (m *Meter) BusyPercent() uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateBusy()
	return uint32(math.Round(100 * m.busy))
}

// updateBusy adds the time since its last call to the moving average. The caller holds m.mu.
func (m *Meter) updateBusy() {
	now := time.Now()
	kept := math.Exp2(-float64(now.Sub(m.weighed)) / float64(busyHalfLife))
	m.busy, m.weighed = m.busy*kept, now
	if m.young+m.old > 0 {
		m.busy += 1 - kept
	}
}
