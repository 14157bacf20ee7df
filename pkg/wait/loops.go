package wait

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// RestBeat is the time between two rounds of resting loops.
	RestBeat = time.Minute
	// idleCheckEvery is the time between two checks whether awake loops may rest.
	idleCheckEvery = 5 * time.Second
)

// The states of Loops.
const (
	woken   int32 = iota // Wake was called since the last check
	quiet                // awake, without a Wake since then
	resting              // only Wake leaves this state, under Loops.mu
)

// Loops paces the periodic loops of one part of a process, such as a mount. While the part rests,
// a loop's pause lasts until Wake or until the next RestBeat, whichever comes first. A nil *Loops
// never rests. Loops is safe for concurrent use.
type Loops struct {
	outer *Loops // stays awake while these loops are awake; may be nil
	state atomic.Int32
	holds atomic.Int64

	checking sync.Mutex // held from a change to quiet until the rest, so that no Wake is forgotten

	mu      sync.Mutex
	overdue []func()      // end the pauses that have run out during the rest
	beat    *time.Timer   // nil while overdue is empty
	changed chan struct{} // closed and replaced when a rest begins or ends
	wokeAt  time.Time     // the end of the last rest
}

// NewLoops returns Loops that are awake. They keep outer awake until they rest; outer may be nil.
func NewLoops(outer *Loops) *Loops {
	outer.Wake()
	return &Loops{outer: outer, changed: make(chan struct{})}
}

type loopsKey struct{}

// WithLoops returns a context whose loops belong to l.
func WithLoops(ctx context.Context, l *Loops) context.Context {
	return context.WithValue(ctx, loopsKey{}, l)
}

// LoopsOf returns the Loops of a context, or nil.
func LoopsOf(ctx context.Context) *Loops {
	l, _ := ctx.Value(loopsKey{}).(*Loops)
	return l
}

// RestWhenIdle makes the loops rest whenever there was no Wake for patience, and isIdle agrees. It
// returns when ctx ends. isIdle may be nil, and must not wait.
func (l *Loops) RestWhenIdle(ctx context.Context, patience time.Duration, isIdle func() bool) {
	tick := l.NewTicker(idleCheckEvery)
	defer tick.Stop()
	for lastWork := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if l.IsResting() {
			continue
		}
		l.outer.Wake()
		l.checking.Lock()
		if l.state.CompareAndSwap(woken, quiet) {
			lastWork = time.Now()
		} else if time.Since(lastWork) >= patience {
			l.restIfQuiet(isIdle)
		}
		l.checking.Unlock()
	}
}

// TryRest makes the loops rest now, unless a Hold lasts, isIdle says no, or a Wake comes meanwhile.
// It reports whether they rest. isIdle may be nil.
func (l *Loops) TryRest(isIdle func() bool) bool {
	l.checking.Lock()
	defer l.checking.Unlock()
	l.state.CompareAndSwap(woken, quiet)
	return l.restIfQuiet(isIdle)
}

func (l *Loops) restIfQuiet(isIdle func() bool) bool {
	if l.holds.Load() > 0 || (isIdle != nil && !isIdle()) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state.CompareAndSwap(quiet, resting) {
		l.announceChange()
	}
	return l.IsResting()
}

// Wake records that there is work, and ends a rest. It is cheap enough for each call of a program,
// and may be called with locks held.
func (l *Loops) Wake() {
	if l == nil || l.state.Load() == woken || l.state.CompareAndSwap(quiet, woken) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state.Swap(woken) == resting {
		l.wokeAt = time.Now()
		l.outer.Wake()
		l.announceChange()
		l.endOverduePauses()
	}
}

// Hold is like Wake, and keeps the loops awake until release is called.
func (l *Loops) Hold() (release func()) {
	if l == nil {
		return func() {}
	}
	l.holds.Add(1)
	l.Wake()
	return func() {
		l.Wake()
		l.holds.Add(-1)
	}
}

// IsResting reports whether the loops rest.
func (l *Loops) IsResting() bool { return l != nil && l.state.Load() == resting }

// Watch is like IsResting. changed is closed once that result may be wrong.
func (l *Loops) Watch() (isResting bool, changed <-chan struct{}) {
	if l == nil {
		return false, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.IsResting(), l.changed
}

// HasRestedWithin reports whether the loops rest, or have woken less than d ago.
func (l *Loops) HasRestedWithin(d time.Duration) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.IsResting() || time.Since(l.wokeAt) < d
}

// announceChange is called with mu held.
func (l *Loops) announceChange() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// After returns a channel that is closed at the end of a loop's pause of d.
func (l *Loops) After(d time.Duration) <-chan struct{} {
	over := make(chan struct{})
	l.afterFunc(d, func() { close(over) })
	return over
}

// Sleep is the function Sleep for the pause of a loop.
func (l *Loops) Sleep(ctx context.Context, d time.Duration) error {
	if l == nil || d <= 0 {
		return Sleep(ctx, d)
	}
	over := make(chan struct{})
	defer l.afterFunc(d, func() { close(over) }).Stop()
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// afterFunc calls endPause after d, or later during a rest. endPause must not block, and may run
// with mu held.
func (l *Loops) afterFunc(d time.Duration, endPause func()) *time.Timer {
	return time.AfterFunc(d, func() {
		if !l.postpone(endPause) {
			endPause()
		}
	})
}

// postpone keeps endPause for the next beat or Wake if the loops rest, and reports whether they do.
func (l *Loops) postpone(endPause func()) bool {
	if !l.IsResting() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.IsResting() {
		return false
	}
	l.overdue = append(l.overdue, endPause)
	if l.beat == nil {
		l.beat = time.AfterFunc(untilBeat(time.Now(), RestBeat), func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.endOverduePauses()
		})
	}
	return true
}

// endOverduePauses is called with mu held.
func (l *Loops) endOverduePauses() {
	for _, endPause := range l.overdue {
		endPause()
	}
	if l.beat != nil {
		l.beat.Stop()
	}
	l.overdue, l.beat = nil, nil
}
