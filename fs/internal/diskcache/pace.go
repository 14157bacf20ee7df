package diskcache

import (
	"sync"
	"time"

	"lcfs/pkg/client"
)

const (
	maxDelay = 250 * time.Millisecond // that the disk may add to one read, or to an unmount
	// Reads skip the disk for slowPause when it has lost them firstCredit. So a slow disk costs
	// about one part in a hundred.
	firstCredit = 200 * time.Millisecond
	maxCredit   = 2 * time.Second
	slowPause   = 20 * time.Second
	// assumedWindow is the bytes of one round trip while the line's rate is unknown.
	assumedWindow = 512 << 10
	// A server's disk and processor add to the line's time. Small reads show how much.
	assumedService = time.Millisecond
	maxService     = 20 * time.Millisecond
	smallRead      = 128 << 10
)

// pace compares the disk with the network.
type pace struct {
	mu       sync.Mutex
	reads    int           // under way
	bytes    int           // of those reads
	saved    time.Duration // since the last pause; negative = lost
	resumeAt time.Time
	service  time.Duration // moving average
}

// beginRead returns how long the network would take for n bytes and the reads under way; 0 =
// unknown. If ok, the caller reads from the disk and calls endRead.
func (p *pace) beginRead(line client.Line, n int) (network time.Duration, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().Before(p.resumeAt) {
		return 0, false
	}
	p.reads, p.bytes = p.reads+1, p.bytes+n
	if line.RoundTrip == 0 {
		return 0, true
	}
	return transferTime(line, p.bytes) + p.service, true
}

func transferTime(line client.Line, n int) time.Duration {
	if line.Rate == 0 {
		return line.RoundTrip + line.RoundTrip*time.Duration(n)/assumedWindow
	}
	return line.RoundTrip + time.Second*time.Duration(n)/time.Duration(line.Rate)
}

// noteFetch records how long the servers took for n bytes.
func (p *pace) noteFetch(line client.Line, n int, took time.Duration) {
	if n == 0 || n > smallRead {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.service += (min(max(took-transferTime(line, n), 0), maxService) - p.service) / 8
}

// endRead books a read of n bytes, of which the disk had found.
func (p *pace) endRead(n, found int, network, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if (network > 0 || took >= maxDelay) && !time.Now().Before(p.resumeAt) {
		gain := network*time.Duration(found)/time.Duration(n) + network/100 - took
		p.saved = min(p.saved+gain/time.Duration(p.reads), maxCredit) // the reads have waited together
	}
	p.reads, p.bytes = p.reads-1, p.bytes-n
	if p.saved < -firstCredit {
		p.saved, p.resumeAt = 0, time.Now().Add(slowPause)
	}
}

func (p *pace) isPaused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().Before(p.resumeAt)
}
