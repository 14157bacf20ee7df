package store

import (
	"sync"

	"lcfs/pkg/lcfs"
)

const (
	maxSweeps = 32 // that a disk remembers
	// sweepStep is the most bytes of one prefetch. The kernel cuts a longer range to the disk's
	// read-ahead or largest request.
	sweepStep = 512 << 10
)

// sweep keeps a disk's reads in ascending order while a mount asks for neighbouring ranges of a
// replica on several connections. Replicas share the sweeps of their disk: a forgotten sweep only
// prefetches cached bytes again.
type sweep struct {
	mu        sync.Mutex   // held over the prefetches, which keeps their order
	chunk     lcfs.ChunkID // guarded by mu
	from, end int64        // prefetched so far; guarded by mu
}

// prefetch calls start for the range from off to end. If the sweep begins earlier, at from, it
// first does so for the bytes in between that no other request has prefetched.
func (w *sweep) prefetch(chunk lcfs.ChunkID, from, off, end int64, start func(off, n int64)) {
	if from == off {
		start(off, end-off)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.chunk != chunk || w.from != from {
		w.chunk, w.from, w.end = chunk, from, from
	}
	for at := min(w.end, off); at < end; at += sweepStep { // its own range may be evicted by now
		start(at, min(sweepStep, end-at))
	}
	w.end = max(w.end, end)
}
