package metadata

import (
	"context"
	"slices"

	"lcfs/pkg/lcfs"
)

// Programs such as rm and find read many names of a directory and then visit them in inode order,
// which suits a local disk. So a fetch of one inode in a vast directory also prefetches the
// following inodes. When the program has used half of them, the mount requests the next ones, so
// the program does not wait.

// inodePrefetch tracks such a program in one directory. Guarded by DB.mu.
type inodePrefetch struct {
	listed bool          // more names were listed since all was sorted
	all    []lcfs.Ino    // sorted inodes of the names that were cached at that time
	next   int           // index in all of the first inode not yet requested
	streak int           // number of consecutive requests in inode order
	mark   lcfs.Ino      // a lookup of this inode starts the next prefetch; 0: none
	coming chan struct{} // closed when the prefetch in flight has ended; nil: none
	last   lcfs.Ino      // last inode of the prefetch in flight
}

// inodesToFetchWith returns the inodes to prefetch together with ino, which is not cached.
func (o *inodePrefetch) inodesToFetchWith(ino lcfs.Ino, names map[string]entry, nodes map[lcfs.Ino]*Node) []lcfs.Ino {
	at, found := slices.BinarySearch(o.all, ino)
	if !found && o.listed {
		o.all, o.next, o.listed = o.all[:0], 0, false
		for _, e := range names {
			if e.Ino != 0 {
				o.all = append(o.all, e.Ino)
			}
		}
		slices.Sort(o.all)
		at, found = slices.BinarySearch(o.all, ino)
	}
	if !found {
		return nil
	}
	if at < o.next || at > o.next+maxAhead { // the program may have passed over cached inodes
		o.streak = 0
	}
	o.next = at
	return o.nextInodes(nodes)
}

// nextInodes returns the next inodes, more each time.
func (o *inodePrefetch) nextInodes(nodes map[lcfs.Ino]*Node) (list []lcfs.Ino) {
	o.streak++
	for most := max(1, prefetchCount(o.streak)/2); len(list) < most && o.next < len(o.all); o.next++ {
		if ino := o.all[o.next]; nodes[ino] == nil {
			list = append(list, ino)
		}
	}
	if o.mark = 0; len(list) > firstAhead {
		o.mark = list[len(list)/2]
	}
	return list
}

// isTriggeredBy is called for each inode that a lookup finds. It reports whether to start the next
// prefetch.
func (o *inodePrefetch) isTriggeredBy(ino lcfs.Ino) bool {
	if o.mark == 0 || ino < o.mark {
		return false
	}
	o.mark = 0
	return true
}

// runInodePrefetch prefetches inodes for the directories in f.soon, until ctx ends.
func (f *fetcher) runInodePrefetch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case dir := <-f.dirsToPrefetch:
			f.cache.mu.Lock()
			f.prefetchNextInodes(ctx, dir)
			f.cache.mu.Unlock()
		}
	}
}

// prefetchNextInodes prefetches the next inodes of a directory. mu is held, but not while waiting.
func (f *fetcher) prefetchNextInodes(ctx context.Context, dir lcfs.Ino) {
	n := f.cache.nodes[dir]
	if n == nil || n.gone || !f.cache.leases.hasAnyLease(n) {
		return
	}
	list := n.inOrder.nextInodes(f.cache.nodes)
	if len(list) == 0 {
		return
	}
	come := make(chan struct{})
	n.inOrder.coming, n.inOrder.last = come, list[len(list)-1]
	// an operation that needs a missing inode fetches it again, and gets the error
	_ = f.cache.readUnlocked(func() error { return f.fetchInodes(ctx, list...) })
	if n.inOrder.coming == come {
		n.inOrder.coming = nil
	}
	close(come)
}
