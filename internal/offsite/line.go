package offsite

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// LineTime is the time in which a Line wants to send all requests that are under way. Proxies
	// end a request after 60 s or more.
	LineTime = 10 * time.Second

	leastWindow = 2 << 20 // bytes: LineTime at 200 KiB/s
	maxGrowth   = 16      // a shaper lets a small request pass faster than a large one
)

// Line decides how many uploads share the way to a destination. Its window is the number of bytes
// that the way sends in LineTime, as measured by the finished requests. A request waits until it
// fits into the window, or is alone; the oldest upload goes first. So a fast line holds nothing
// back, and a slow one finishes one object after another.
type Line struct {
	maxWindow int64 // by the limit

	mu      sync.Mutex
	window  int64
	used    int64 // bytes of the admitted requests
	sharers int   // their number
	uploads uint64
	waiting []*Turn // by rank

	// share is the time that one request has had the line to itself, if all share it evenly.
	share   time.Duration
	shareAt time.Time
}

// NewLine returns a Line whose uploads keep a limit, which may be nil.
func NewLine(limit *Limiter) *Line {
	l := &Line{maxWindow: math.MaxInt64}
	if limit != nil {
		l.maxWindow = int64(min(float64(limit.rate)*LineTime.Seconds(), 1<<62))
	}
	l.setWindow(0)
	return l
}

func (l *Line) setWindow(bytes float64) {
	l.window = min(int64(min(max(bytes, leastWindow), 1<<62)), l.maxWindow)
}

// MayHold reports whether the limit lets the window grow to this size.
func (l *Line) MayHold(bytes int64) bool { return bytes <= l.maxWindow }

// Turn is the place of one upload in a Line. It keeps the line between two of its requests, until
// End. One goroutine uses it.
type Turn struct {
	line     *Line
	rank     uint64
	choose   func(window int64) int64
	admitted chan struct{}
	holds    bool
	bytes    int64
}

// Begin returns a Turn behind all others.
func (l *Line) Begin() *Turn {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.uploads++
	return &Turn{line: l, rank: l.uploads}
}

// Send waits for room, and calls send for one request. choose returns the bytes that the request
// would have in a window; it must not block.
func (t *Turn) Send(ctx context.Context, choose func(window int64) int64, send func() error) error {
	l := t.line
	l.change(func() {
		t.release()
		t.choose, t.admitted = choose, make(chan struct{})
		i, _ := slices.BinarySearchFunc(l.waiting, t, func(a, b *Turn) int { return cmp.Compare(a.rank, b.rank) })
		l.waiting = slices.Insert(l.waiting, i, t)
	})
	select {
	case <-t.admitted:
	case <-ctx.Done():
		t.End()
		return ctx.Err()
	}
	var before time.Duration
	l.change(func() { before = l.share })
	began := time.Now()
	err := send()
	l.change(func() { l.measure(t.bytes, time.Since(began), l.share-before, err == nil) })
	return err
}

// End gives the line to the later uploads.
func (t *Turn) End() { t.line.change(t.release) }

func (t *Turn) release() {
	l := t.line
	if t.holds {
		t.holds, l.used, l.sharers = false, l.used-t.bytes, l.sharers-1
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(other *Turn) bool { return other == t })
}

// change calls f under the lock, and then admits the requests that fit.
func (l *Line) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.sharers > 0 {
		l.share += now.Sub(l.shareAt) / time.Duration(l.sharers)
	}
	l.shareAt = now
	for f(); len(l.waiting) > 0; l.waiting = l.waiting[1:] {
		t := l.waiting[0]
		if t.bytes = t.choose(l.window); l.sharers > 0 && l.used+t.bytes > l.window {
			return
		}
		t.holds, l.used, l.sharers = true, l.used+t.bytes, l.sharers+1
		close(t.admitted)
	}
}

// measure learns from a request. A short request may have spent its time on the round trip, so
// only a long one shrinks the window.
func (l *Line) measure(bytes int64, took, share time.Duration, arrived bool) {
	took, share = max(took, 1), max(share, 1)
	shown := float64(bytes) * float64(min(LineTime, maxGrowth*took)) / float64(share)
	switch {
	case arrived && (took > LineTime || shown > float64(l.window)):
		l.setWindow(shown)
	case took > LineTime:
		l.setWindow(0)
	}
}
