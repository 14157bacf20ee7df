package replicas

import "lcfs/pkg/lcfs"

// evenEnough is the tolerated difference between the used fractions of two servers' disks.
const evenEnough = 0.05

// serverFill is a server's disk usage as it will be after all pending copies and erases.
type serverFill struct {
	id             lcfs.ServerID
	used, capacity int64 // bytes
}

func (s *serverFill) full() float64 { return float64(s.used) / float64(max(s.capacity, 1)) }

// gives reports whether a chunk should move from s to the other server. On small disks a single
// chunk makes a large difference, and the move must not call for a move back.
func (s *serverFill) gives(to *serverFill) bool {
	const chunk = 1.25 * lcfs.MaxChunkSize
	step := chunk/float64(max(s.capacity, 1)) + chunk/float64(max(to.capacity, 1))
	return s.full()-to.full() > max(evenEnough, step)
}

// uneven estimates the bytes that must move until all servers are equally full.
func uneven(all []serverFill) int64 {
	var sum serverFill
	for _, s := range all {
		sum.used += s.used
		sum.capacity += s.capacity
	}
	over, under := 0.0, 0.0
	for _, s := range all {
		off := s.full() - sum.full()
		over += max(0, off-evenEnough/2) * float64(s.capacity)
		under += max(0, -off-evenEnough/2) * float64(s.capacity)
	}
	return int64(max(over, under))
}
