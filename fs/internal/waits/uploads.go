package waits

import (
	"context"
	"slices"
	"sync"
)

// Uploads sums the waits of the steps that send and commit written bytes. The zero value is ready,
// and nil measures nothing.
type Uploads struct {
	mu      sync.Mutex
	running []*Clock // a few for each open chunk
	ended   Times
}

// Step is one append, sync or request of an upload.
type Step struct {
	uploads *Uploads
	clock   *Clock
}

// Begin begins a step that waits for a cause. The caller must end it.
func (u *Uploads) Begin(cause Cause) Step {
	if u == nil {
		return Step{}
	}
	c := &Clock{cause: cause}
	c.Start(nil)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.running = append(u.running, c)
	return Step{u, c}
}

// Context returns ctx with the step's Clock.
func (s Step) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, Key{}, s.clock)
}

// End ends the step. Further calls have no effect.
func (s Step) End() {
	u := s.uploads
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if i := slices.Index(u.running, s.clock); i >= 0 {
		u.running = slices.Delete(u.running, i, i+1)
		u.ended.Add(s.clock.Read())
	}
}

// total returns the waits of all steps so far.
func (u *Uploads) total() (sum Times) {
	if u == nil {
		return sum
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	sum = u.ended
	for _, c := range u.running {
		sum.Add(c.Read())
	}
	return sum
}
