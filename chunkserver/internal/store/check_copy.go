package store

import (
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

const (
	maxCopyChecks = 64               // under way on one disk
	copyCheckLife = 10 * time.Minute // a slower copy checks nothing: its first bytes are old news
)

// copyCheck is a check of a replica that advances with the reads of another server's copy.
type copyCheck struct {
	began  time.Time
	moves  uint32      // Replica.moves at that time
	leaves []lcfs.Hash // of the bytes so far
}

// copyChecks holds the checks of a disk that wait for their next read.
type copyChecks struct {
	mu sync.Mutex
	of map[*Replica]*copyCheck // guarded by mu
}

// take removes the check of a replica and returns it, or nil.
func (all *copyChecks) take(r *Replica) *copyCheck {
	all.mu.Lock()
	defer all.mu.Unlock()
	c := all.of[r]
	delete(all.of, r)
	return c
}

func (all *copyChecks) put(r *Replica, c *copyCheck) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.of == nil || len(all.of) >= maxCopyChecks { // abandoned copies leave their checks behind
		all.of = map[*Replica]*copyCheck{}
	}
	all.of[r] = c
}

// ReadAndCheck returns n bytes from offset off of a whole, finalized replica, bypassing the page
// cache. Calls that cover the replica in order, in whole leaves, count as a Check. ReadAndCheck
// returns nil if the call is no part of such a series, if the read fails, or if the replica is
// Proven within life. The caller then reads in the usual way.
func (r *Replica) ReadAndCheck(off, n uint32, life time.Duration) []byte {
	state, length, root := r.Status()
	if state != Good || r.IsShard() || n == 0 || uint64(off)+uint64(n) > uint64(length) {
		return nil
	}
	c := r.disk().copyChecks.take(r)
	if off == 0 && !r.Proven(life) {
		c = &copyCheck{began: time.Now(), moves: r.moves.Load()}
	}
	if c == nil || int(off) != len(c.leaves)*lcfs.LeafSize || time.Since(c.began) > copyCheckLife {
		return nil
	}
	f, err := r.openDirect(r.dataFile())
	if err != nil {
		return nil
	}
	defer f.Close()
	p, err := r.readDirect(f, alignedBuffer((int(n)+pageSize-1)&^(pageSize-1)), int(off), int(off+n))
	if err != nil {
		r.CheckSoon()
		return nil
	}
	switch c.leaves = appendHashes(c.leaves, r.tree, p); {
	case off+n < length:
		r.disk().copyChecks.put(r, c)
	case merkle.RootOf(r.tree, c.leaves) != root:
		r.CheckSoon()
	case r.inUse() && r.moves.Load() == c.moves:
		_ = r.noteChecked(length, root, c.leaves) // if this fails, the proof reads the replica
	}
	return p
}
