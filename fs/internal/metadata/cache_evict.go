package metadata

import (
	"maps"
	"slices"
)

// evictNames evicts names of a directory that has too many cached. It evicts the negative entries,
// or all names if that is not enough. It keeps the names of pending changes, because the masters
// would still report their old state. mu is held, and no Tx is running.
func (j *journal) evictNames(n *Node) {
	most := j.cache.maxNames
	if len(n.names) <= most {
		return
	}
	n.kept = j.cache.advanceClock()
	pending := j.pendingNames(n)
	if n.entries <= most-most/8 {
		for name, e := range n.names {
			if _, keep := pending[name]; e.Ino == 0 && !keep {
				delete(n.names, name)
			}
		}
		return
	}
	if n.complete && !n.loose && n.sieve == nil {
		n.sieve = newBloomFilter(n.names)
	}
	clear(n.names) // later names reuse the map's memory
	maps.Copy(n.names, pending)
	n.entries = 0
	for _, e := range pending {
		if e.Ino != 0 {
			n.entries++
		}
	}
	n.loose, n.complete, n.wide, n.vast = false, false, true, true
}

// evictListedNames is evictNames for a vast directory that a program has listed up to a cookie. It
// keeps the names that came last: du, find and rm read 100,000 names before they look up the first.
func (j *journal) evictListedNames(n *Node, at uint64) {
	most := j.cache.maxNames
	if len(n.names) <= most {
		return
	}
	n.kept = j.cache.advanceClock()
	ages := make([]uint64, 0, len(n.names))
	for _, e := range n.names {
		ages = append(ages, at-cookieOf(e.Name)) // a later cookie wraps around, and so is old
	}
	slices.Sort(ages)
	pending, tooOld := j.pendingNames(n), ages[most-most/8]
	for name, e := range n.names {
		if _, keep := pending[name]; !keep && at-cookieOf(e.Name) >= tooOld {
			if delete(n.names, name); e.Ino != 0 {
				n.entries--
			}
		}
	}
}

// pendingNames returns the names of a directory that pending changes touch.
func (j *journal) pendingNames(n *Node) map[string]entry {
	names := map[string]entry{}
	keep := func(b *batch) {
		for k := range b.names {
			if e, ok := n.names[k.name]; ok && k.dir == n.Rec.Ino {
				names[k.name] = e
			}
		}
	}
	if n.batch != nil {
		keep(n.batch)
		for b := range j.inFlight {
			keep(b)
		}
	}
	return names
}

// isKnownAbsent reports whether an uncached name is known not to exist.
func (n *Node) isKnownAbsent(name string) bool {
	return n.complete || n.sieve != nil && !n.sieve.mayContain(name)
}
