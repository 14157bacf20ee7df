package master

import (
	"sync"
	"time"
)

const (
	glanceWait = time.Second // a look asks other masters, which may not answer
	glanceAge  = time.Minute
)

// glance is the last look at the cluster, for those who must not wait for the next.
type statusCache struct {
	mu   sync.Mutex
	next chan struct{} // closed when the look that is under way ends; nil: there is none
	last *status
	at   time.Time // when it was begun
}

// glance returns how the cluster is, or where that takes long how it was a moment ago; nil if
// nobody knows.
func (l *leader) cachedStatus() *status {
	g := &l.seen
	g.mu.Lock()
	if g.next == nil {
		next, began := make(chan struct{}), time.Now()
		g.next = next
		l.term.Go(func() {
			s := l.look()
			g.mu.Lock()
			defer g.mu.Unlock()
			g.last, g.at, g.next = s, began, nil
			close(next)
		})
	}
	next := g.next
	g.mu.Unlock()
	select {
	case <-next:
	case <-time.After(glanceWait):
	case <-l.term.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.at) > glanceAge {
		return nil
	}
	return g.last
}
