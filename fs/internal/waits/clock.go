package waits

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Cause is the reason for a wait.
type Cause uint8

// The causes.
const (
	Masters Cause = iota
	Chunkservers
	Lease
	Lock
	Space
	Upload // counts for one of the others; see Uploads
)

// Times has the length of waits, by cause.
type Times [Upload]time.Duration

// Add adds o to t.
func (t *Times) Add(o Times) {
	for cause := range t {
		t[cause] += o[cause]
	}
}

// Sum returns the length of all waits.
func (t Times) Sum() (sum time.Duration) {
	for _, d := range t {
		sum += d
	}
	return sum
}

// MainCause returns the cause of the longest wait, or Masters if there is none.
func (t Times) MainCause() Cause { return Cause(slices.Index(t[:], slices.Max(t[:]))) }

// since returns the increase since an earlier reading of the same clock. A later finding may have
// moved a wait to another cause, so no cause gets more than the increase of the sum.
func (t Times) since(earlier Times) (more Times) {
	limit := max(0, t.Sum()-earlier.Sum())
	for cause := range t {
		more[cause] = min(max(0, t[cause]-earlier[cause]), limit)
	}
	return more
}

// Clock measures the waits of one call. The zero value has not started. A nil Clock ignores
// NoteRival.
type Clock struct {
	mu       sync.Mutex
	cause    Cause
	hasRival bool
	since    time.Time // up to which spent counts; zero: the clock has not started
	spent    Times
	taken    Times // see Take
	uploads  *Uploads
	uploaded Times // their total at since, if the cause is Upload
}

// Key is the key under which a context has its *Clock.
type Key struct{}

// ClockOf returns the Clock of a context, or nil.
func ClockOf(ctx context.Context) *Clock {
	c, _ := ctx.Value(Key{}).(*Clock)
	return c
}

// Start starts the clock. From then on, all time counts as a wait. uploads may be nil.
func (c *Clock) Start(uploads *Uploads) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.uploads, c.since = uploads, time.Now()
	c.setCause(c.cause)
}

// Read returns the waits so far.
func (c *Clock) Read() Times {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sumWaits()
}

// Take returns the waits since its last call.
func (c *Clock) Take() Times {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.taken
	c.taken = c.sumWaits()
	return c.taken.since(before)
}

// sumWaits is called with mu held.
func (c *Clock) sumWaits() Times {
	spent := c.addPresentWait(time.Now())
	if c.hasRival {
		spent[Masters], spent[Lease] = 0, spent[Lease]+spent[Masters]
	}
	return spent
}

// NoteRival records that other mounts have caused the call's waits for the masters.
func (c *Clock) NoteRival() {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.hasRival = true
	}
}

// addPresentWait returns spent with the time since c.since. mu is held.
func (c *Clock) addPresentWait(now time.Time) Times {
	spent, cause := c.spent, c.cause
	if c.since.IsZero() {
		return spent
	}
	if cause == Upload {
		cause = c.uploads.total().since(c.uploaded).MainCause()
	}
	spent[cause] += now.Sub(c.since)
	return spent
}

// setCause is called with mu held.
func (c *Clock) setCause(cause Cause) {
	c.cause = cause
	if cause == Upload {
		c.uploaded = c.uploads.total()
	}
}

// switchCause ends the present wait, and returns its cause.
func (c *Clock) switchCause(cause Cause) (before Cause) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before = c.cause
	if !c.since.IsZero() {
		now := time.Now()
		c.spent, c.since = c.addPresentWait(now), now
	}
	c.setCause(cause)
	return before
}

// Span is a part of a call whose waits have one cause.
type Span struct {
	clock *Clock
	outer Cause
}

// For makes the waits of a call count for a cause, until the Span ends. Only the call's own
// goroutine may use it.
func For(ctx context.Context, cause Cause) Span {
	c := ClockOf(ctx)
	if c == nil {
		return Span{}
	}
	return Span{c, c.switchCause(cause)}
}

// Correct replaces the cause of the Span, from its beginning on.
func (s Span) Correct(cause Cause) {
	if s.clock != nil {
		s.clock.mu.Lock()
		defer s.clock.mu.Unlock()
		s.clock.setCause(cause)
	}
}

// End ends the Span.
func (s Span) End() {
	if s.clock != nil {
		s.clock.switchCause(s.outer)
	}
}
