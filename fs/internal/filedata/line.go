package filedata

import (
	"cmp"
	"time"
)

const (
	farAway     = 2 * time.Millisecond  // from this round trip on, the line is the bottleneck
	requestTime = time.Millisecond      // the cost of a request beside its round trip
	diskTime    = 10 * time.Millisecond // a server may need this long for the first byte

	// the assumed rates until one is measured, in bytes per second
	farRate  = 100e6 / 8
	nearRate = 2e9 / 8
)

// line sizes the prefetch for the line to the chunkservers. Its Rate is positive.
type line struct {
	RoundTrip time.Duration
	Rate      int64
	MoreReads int
	local     bool  // reads find their bytes on this machine, so guesses gain nothing
	saved     int64 // plain bytes that the latest spans have brought beyond each KiB on the line
}

func (d *Data) line() line {
	measured := d.cfg.Line()
	l := line{RoundTrip: measured.RoundTrip, Rate: measured.Rate, MoreReads: measured.MoreReads,
		saved: d.queue.saved.Load()}
	if l.isFar() {
		l.Rate = cmp.Or(l.Rate, farRate)
	} else {
		l.Rate = max(l.Rate, nearRate) // a measurement would show the program or a disk
		l.local = d.nearReads.Load() > 0
	}
	return l
}

// IsFar reports whether the chunkservers are far. It takes no lock.
func (d *Data) IsFar() bool { return d.cfg.Line().RoundTrip >= farAway }

func (l line) isFar() bool { return l.RoundTrip >= farAway }

func (l line) bytesIn(d time.Duration) int64 { return int64(float64(l.Rate) * d.Seconds()) }

// requestBytes returns how many bytes take as long as one more request.
func (l line) requestBytes() int64 { return max(l.bytesIn(l.RoundTrip+requestTime), 32<<10) }

// window returns the bytes in flight that keep the line full. The factor lets the measured rate
// grow while the window limits it.
func (l line) window() int64 { return max(2*l.bytesIn(l.RoundTrip+diskTime), maxSpan) }

// plainBytes returns how much of a file arrives with so many stored bytes.
func (l line) plainBytes(stored int64) int64 { return stored + stored*l.saved>>10 }

// spanGap returns how many unwanted bytes may lie between two segments of a span. Spans travel side
// by side, so a further one costs no round trip, but only processor time.
func (l line) spanGap() uint32 {
	if l.isFar() {
		return 0
	}
	return 8 << 10
}
