package sharing

import "sync"

// stonewall gives all mounts the same amount of work, as IO500 does: the fastest mount works until
// the deadline, and the other mounts then catch up.
type stonewall struct {
	limit int // of operations

	mutex sync.Mutex
	count int // of the operations that the fastest mount has begun
}

// admits reports whether a worker shall make its operation number i.
func (s *stonewall) admits(w *worker, i int) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if i < s.limit && w.isRunning() {
		s.count = max(s.count, i+1)
	}
	return i < s.count
}
