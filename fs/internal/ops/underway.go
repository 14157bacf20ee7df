package ops

import (
	"context"
	"slices"
	"sync"

	"lcfs/pkg/lcfs"
)

// underWay tracks steps in progress by a key, so that later steps can wait for them. Each step has
// a channel, which is closed at its end. The zero value is empty, and is safe for concurrent use.
type underWay[K comparable] struct {
	mu    sync.Mutex
	steps map[K][]<-chan struct{} // guarded by mu
}

// begin records a step until end is called.
func (u *underWay[K]) begin(key K) (end func()) {
	ended := make(chan struct{})
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.steps == nil {
		u.steps = map[K][]<-chan struct{}{}
	}
	u.steps[key] = append(u.steps[key], ended)
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.steps[key] = slices.DeleteFunc(u.steps[key], func(c <-chan struct{}) bool { return c == ended })
		if len(u.steps[key]) == 0 {
			delete(u.steps, key)
		}
		close(ended)
	}
}

// list returns the present steps with a key.
func (u *underWay[K]) list(key K) []<-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.steps[key])
}

// listAll returns the present steps with any key.
func (u *underWay[K]) listAll() (all []<-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, steps := range u.steps {
		all = append(all, steps...)
	}
	return all
}

// awaitSteps waits until all channels are closed. Kind Interrupted: ctx has ended first.
func awaitSteps(ctx context.Context, steps []<-chan struct{}) error {
	for _, ended := range steps {
		select {
		case <-ended:
		case <-ctx.Done():
			return lcfs.E("wait for an earlier call", lcfs.Interrupted, ctx.Err())
		}
	}
	return nil
}
