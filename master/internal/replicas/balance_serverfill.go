package replicas

import (
	"cmp"

	"lcfs/pkg/lcfs"
)

// evenEnough is the tolerated difference between the used fractions of two servers' disks.
const evenEnough = 0.05

// serverFill is a server's disk usage as it will be after all pending copies and erases.
type serverFill struct {
	id             lcfs.ServerID
	used, capacity int64 // bytes
}

func (s *serverFill) usedFraction() float64 { return float64(s.used) / float64(max(s.capacity, 1)) }

func compareFills(a, b serverFill) int { return cmp.Compare(a.usedFraction(), b.usedFraction()) }

// shouldMoveChunkTo reports whether a chunk should move from s to the other server. On small disks
// a single chunk makes a large difference, and the move must not call for a move back.
func (s *serverFill) shouldMoveChunkTo(to *serverFill) bool {
	const chunk = 1.25 * lcfs.MaxChunkSize
	step := chunk/float64(max(s.capacity, 1)) + chunk/float64(max(to.capacity, 1))
	return s.usedFraction()-to.usedFraction() > max(evenEnough, step)
}

// bytesToRebalance estimates the bytes that must move until all servers are equally full.
func bytesToRebalance(all []serverFill) int64 {
	var sum serverFill
	for _, s := range all {
		sum.used += s.used
		sum.capacity += s.capacity
	}
	over, under := 0.0, 0.0
	for _, s := range all {
		off := s.usedFraction() - sum.usedFraction()
		over += max(0, off-evenEnough/2) * float64(s.capacity)
		under += max(0, -off-evenEnough/2) * float64(s.capacity)
	}
	return int64(max(over, under))
}
