package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	hedgeAfter  = 100 * time.Millisecond // least time between two checks of a read
	hedgeFactor = 5                      // a read may take this many times as long as usual

	setupTrips     = 3 // round trips until a new connection brings the first byte
	slowStartTrips = 8 // further round trips until it has its rate

	packetSize     = 1200            // bytes; fewer between two checks count as silence
	firstWindow    = 10 * packetSize // bytes that TCP sends in its first round trip
	fullLineChecks = 4               // on a full line, a healthy connection may stall for so many checks
	trickleFactor  = 16              // a connection trickles below its share of the rate, divided by this

	// Bytes per second that a line is expected to carry at least. The measured rate is not enough,
	// as it may be that of a server that trickles.
	leastNearRate = 16 << 20
	leastFarRate  = 2 << 20
)

// watch checks the progress of one read, and reports once if the read is late.
type watch struct {
	d        *Data
	server   lcfs.ServerID
	onLate   func()
	pipeline atomic.Pointer[pipeline] // that carries the read; nil before

	mu      sync.Mutex // taken before Data.mu; guards all below
	timer   *time.Timer
	start   time.Time
	last    progress
	stalls  int // checks in a row that found silence or a trickle
	stopped bool
	late    bool
}

// progress is the state of a read at one check.
type progress struct {
	at       time.Time
	pipeline *pipeline
	own      int64 // bytes that the pipeline has received
	meter    *meter
	all      int64 // bytes that the meter has counted

	trip     time.Duration
	patience time.Duration // until the next check
	slow     time.Duration // from this age on, a trickle makes the read late
}

// noteDurations records how long a read waited for its first byte, and how long it took. Data.mu is
// held.
func (s *server) noteDurations(waited, took time.Duration) {
	s.usualWait += (max(waited-s.roundTrip, 0) - s.usualWait) / 8
	s.usualRead += (took - s.usualRead) / 8
}

// startWatch begins to watch a read from a server. onLate runs in a goroutine of its own.
func (d *Data) startWatch(server lcfs.ServerID, onLate func()) *watch {
	w := &watch{d: d, server: server, onLate: onLate}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = w.measureProgress()
	w.start, w.timer = w.last.at, time.AfterFunc(w.last.patience, w.check)
	return w
}

// stop ends the watch, and reports whether it calls or has called onLate.
func (w *watch) stop() (late bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	w.timer.Stop()
	return w.late
}

func (w *watch) measureProgress() progress {
	p := progress{at: time.Now(), pipeline: w.pipeline.Load()}
	var trip, wait, read time.Duration
	w.d.mu.Lock()
	if s := w.d.servers[w.server]; s != nil {
		trip, wait, read = w.d.expectedRoundTrip(s), s.usualWait, s.usualRead
	}
	if p.meter = w.d.meterAt(trip); p.pipeline != nil && p.pipeline.isConnected() {
		trip = max(trip, min(p.pipeline.askKernel(), trip+lossAllowance(trip)/setupTrips))
	}
	w.d.mu.Unlock()
	p.trip, p.patience = trip, setupTrips*trip+max(hedgeAfter, hedgeFactor*wait)
	p.slow = p.patience + max(slowStartTrips*trip, hedgeFactor*read)
	if p.pipeline != nil {
		p.own, p.meter = p.pipeline.received.Load(), p.pipeline.meter
	}
	p.all = p.meter.received.Load()
	return p
}

// askKernel returns the connection's recent round trip. It also counts the packets that wait behind
// a lost one as received: they show that the server sends. Data.mu is held.
func (p *pipeline) askKernel() (recentTrip time.Duration) {
	state := readTCPState(p.conn.socket)
	if state.outOfOrder > p.conn.outOfOrder {
		p.received.Add(int64(state.outOfOrder-p.conn.outOfOrder) * packetSize)
	}
	p.conn.outOfOrder = state.outOfOrder
	return state.recentTrip
}

func (w *watch) check() {
	w.mu.Lock()
	if w.stopped {
		w.mu.Unlock()
		return
	}
	now := w.measureProgress()
	if rest := now.patience - now.at.Sub(w.last.at); rest > 0 { // the server is farther or busier than assumed
		w.timer.Reset(rest)
	} else if w.late = w.judgeProgress(now); !w.late {
		w.last = now
		w.timer.Reset(now.patience)
	}
	late := w.late
	w.mu.Unlock()
	if late {
		if now.pipeline != nil {
			now.pipeline.late.Store(true)
		}
		w.onLate()
	}
}

// judgeProgress compares a check with the previous one, and reports whether the read is late.
func (w *watch) judgeProgress(now progress) (late bool) {
	own, all := now.own, int64(0)
	if now.pipeline == w.last.pipeline {
		own -= w.last.own
	}
	if now.meter == w.last.meter {
		all = now.all - w.last.all
	}
	rate, least := now.meter.rate.Load(), int64(leastNearRate)
	if now.meter == &w.d.far {
		least = leastFarRate
	}
	bytesAt := func(rate int64) int64 { return int64(float64(rate) * now.at.Sub(w.last.at).Seconds()) }
	share := bytesAt(max(rate, least)) / max(now.meter.streams.Load(), 1)
	enough := share / trickleFactor
	if now.trip > 0 { // a second connection would begin no faster
		enough = min(enough, bytesAt(int64(firstWindow*time.Second/now.trip)))
	}
	if own >= packetSize && (own >= enough || now.at.Sub(w.start) < now.slow) {
		w.stalls = 0
		return false
	}
	w.stalls++
	full := rate > 0 && all-own >= max(bytesAt(rate)/4, bytesAt(least)/trickleFactor)
	return !full || w.stalls >= fullLineChecks
}

// runHedged fills dst with read, which asks one server. If that read is late, runHedged also runs
// other, in another goroutine. both says that the result is that of other.
func (d *Data) runHedged(ctx context.Context, server lcfs.ServerID, dst []byte,
	read func(context.Context, *watch) error, other func(context.Context, []byte) error) (both bool, err error) {
	first, cancelFirst := context.WithCancel(ctx)
	defer cancelFirst()
	second, cancelSecond := context.WithCancel(ctx)
	defer cancelSecond()
	var b []byte
	result := make(chan error, 1)
	w := d.startWatch(server, func() {
		b = make([]byte, len(dst))
		err := other(second, b)
		if err == nil {
			cancelFirst()
		}
		result <- err
	})
	err = read(first, w)
	if late := w.stop(); !late {
		return false, err
	}
	if err == nil {
		cancelSecond()
		<-result
		return false, nil
	}
	if err2 := <-result; err2 != nil {
		return true, errors.Join(err, err2)
	}
	if first.Err() != nil {
		d.deprioritizeServer(server) // the server lost the race, and may be stopped
	}
	copy(dst, b)
	return true, nil
}
