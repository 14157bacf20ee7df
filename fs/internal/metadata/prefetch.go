package metadata

import (
	"context"
	"slices"

	"lcfs/pkg/lcfs"
)

// Who has read many names of a directory goes through them in the order of their inodes, as those
// lie on a local disk: rm and find do. So an inode of a vast directory brings those that follow.
// Half of them before they are needed the next are on their way: nobody waits for any.

// inOrder is where somebody is who does so. Guarded by Volume.mu.
type inodePrefetch struct {
	listed bool          // names have come since all was sorted
	all    []lcfs.Ino    // of the names that were in memory then, in their order
	next   int           // place in all of the first that was not asked for
	streak int           // questions, each for what follows soon on the one before
	mark   lcfs.Ino      // once this one is wanted, the next should come; 0: none
	coming chan struct{} // closed once inodes have come that are on their way; nil: none are
	last   lcfs.Ino      // of these
}

// from returns inodes that are to come with one, which is not in memory.
func (o *inodePrefetch) from(ino lcfs.Ino, names map[string]entry, nodes map[lcfs.Ino]*Node) []lcfs.Ino {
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
	if at < o.next || at > o.next+maxAhead { // some may have been in memory
		o.streak = 0
	}
	o.next = at
	return o.more(nodes)
}

// more returns the next inodes, more each time.
func (o *inodePrefetch) more(nodes map[lcfs.Ino]*Node) (list []lcfs.Ino) {
	o.streak++
	for most := max(1, share(o.streak)/2); len(list) < most && o.next < len(o.all); o.next++ {
		if ino := o.all[o.next]; nodes[ino] == nil {
			list = append(list, ino)
		}
	}
	if o.mark = 0; len(list) > firstAhead {
		o.mark = list[len(list)/2]
	}
	return list
}

// wanted is called for each inode that somebody finds. It reports whether the next should come.
func (o *inodePrefetch) wanted(ino lcfs.Ino) bool {
	if o.mark == 0 || ino < o.mark {
		return false
	}
	o.mark = 0
	return true
}

// follow asks for the inodes that will be wanted next in directories, until ctx ends.
func (f *fetcher) follow(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case dir := <-f.soon:
			f.cache.mu.Lock()
			f.bringNext(ctx, dir)
			f.cache.mu.Unlock()
		}
	}
}

// bringNext is called with mu held, which it gives up while it waits.
func (f *fetcher) bringNext(ctx context.Context, dir lcfs.Ino) {
	n := f.cache.nodes[dir]
	if n == nil || n.gone || !f.cache.leases.keeps(n) {
		return
	}
	list := n.inOrder.more(f.cache.nodes)
	if len(list) == 0 {
		return
	}
	come := make(chan struct{})
	n.inOrder.coming, n.inOrder.last = come, list[len(list)-1]
	// who needs one that did not come asks again, and hears why
	_ = f.cache.reading(func() error { return f.inodes(ctx, list...) })
	if n.inOrder.coming == come {
		n.inOrder.coming = nil
	}
	close(come)
}
