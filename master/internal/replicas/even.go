package replicas

import "lcfs/pkg/lcfs"

// evenEnough is by how much of their disks two servers may differ in how full they are.
const evenEnough = 0.05

// shelf is a server as it will be once all that is on its way to it has come, and all that is to go
// has gone.
type serverFill struct {
	id             lcfs.ServerID
	used, capacity int64 // bytes
}

func (s *serverFill) full() float64 { return float64(s.used) / float64(max(s.capacity, 1)) }

// gives reports whether a chunk of s should move to another one. On small disks a single chunk
// makes much of a difference: it must not have to go back.
func (s *serverFill) gives(to *serverFill) bool {
	const chunk = 1.25 * lcfs.MaxChunkSize
	step := chunk/float64(max(s.capacity, 1)) + chunk/float64(max(to.capacity, 1))
	return s.full()-to.full() > max(evenEnough, step)
}

// uneven returns about how many bytes have to move until all servers are equally full.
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
