package metadata

import (
	"context"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// Many small requests each bring a directory and some below it, so a program can go on as soon as
// its directory has come. The answers share the stream with keep-alives, recalls and the programs'
// own requests. A window therefore bounds the names that the requests in flight may bring.
const (
	guessedNames = 128 // in a request, beyond those that its directory is known to have
	firstWindow  = 16 * guessedNames
	maxWindow    = 64 * guessedNames
	slowAnswer   = 500 * time.Millisecond // beyond four round trips; such an answer halves the window
	scanPause    = time.Millisecond       // between two scans, which hold the lock
)

// treePrefetch holds the requests that go ahead of a walk. Guarded by DB.mu.
type treePrefetch struct {
	walk      *walk // nil: no program has lately waited for a far leader
	runs      bool  // runTreePrefetch has begun
	wake      chan struct{}
	coming    map[lcfs.Ino]chan struct{} // closed when the listing is cached, or has failed
	asked     int                        // names that the requests in flight may bring
	window    int                        // the limit of asked
	upgrading int                        // requests for write leases in flight
}

func newTreePrefetch() treePrefetch {
	return treePrefetch{wake: make(chan struct{}, 1), coming: map[lcfs.Ino]chan struct{}{}, window: firstWindow}
}

// runTreePrefetch keeps ahead of programs that walk trees, until ctx ends.
func (f *fetcher) runTreePrefetch(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	t := &f.trees
	for wait.Sleep(ctx, scanPause) == nil {
		var over <-chan time.Time
		f.cache.mu.Lock()
		t.runs = true
		if w := t.walk; w == nil || time.Since(w.moved) >= walkMemory ||
			len(w.dirs) > min(maxWalkedDirs, f.cache.maxNodes) {
			t.walk, t.window = nil, min(t.window, firstWindow)
		} else {
			over = time.After(walkMemory - time.Since(w.moved))
			s := f.chooseDirs()
			f.requestListings(ctx, &requests, s.missing)
			f.requestUpgrades(ctx, &requests, s.upgrade)
		}
		f.cache.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-t.wake:
		case <-over:
		}
	}
}

// requestListings starts requests while the credit and the window last. mu is held.
func (f *fetcher) requestListings(ctx context.Context, requests *sync.WaitGroup, dirs []*walkedDir) {
	t, w := &f.trees, f.trees.walk
	for _, d := range dirs {
		limit, price := d.names+guessedNames, d.names+guessedNames/4
		if limit > min(t.window, pageSize, f.horizon(), f.cache.maxNames/2) {
			d.skipped = true
			continue
		}
		if w.credit <= 0 || t.asked+limit > t.window {
			return
		}
		done := make(chan struct{})
		t.coming[d.Ino], t.asked, w.credit = done, t.asked+limit, w.credit-price
		requests.Go(func() {
			began := time.Now()
			f.cache.mu.Lock()
			defer f.cache.mu.Unlock()
			cost := f.prefetchTree(ctx, w, d, limit)
			t.asked, w.credit = t.asked-limit, w.credit+price-cost
			if time.Since(began) > 4*f.roundTrip()+slowAnswer {
				t.window = max(t.window/2, guessedNames)
			} else {
				t.window = min(t.window+4*cost, maxWindow)
			}
			delete(t.coming, d.Ino)
			close(done)
			wait.Wake(t.wake)
		})
	}
}

// prefetchTree lists top and the directories below it, up to limit names, and returns the cost in
// names. It drops errors: an operation that needs the rows fetches them again. mu is held, but not
// while waiting.
func (f *fetcher) prefetchTree(ctx context.Context, w *walk, top *walkedDir, limit int) (cost int) {
	var tree []*wire.Listing
	_ = f.cache.readUnlocked(func() error {
		list := &wire.List{Ino: uint64(top.Ino), Limit: uint32(limit), Tree: true}
		rows, at, err := f.getIfFree(ctx, &wire.Get{List: list})
		tree = rows.GetTree()[:min(len(rows.GetTree()), limit)]
		for _, l := range tree {
			if l.Rows != nil {
				_ = f.cachePrefetchedDir(lcfs.Ino(l.Ino), l.Rows, at)
			}
		}
		return err
	})
	for _, l := range tree {
		cost += dirCost + len(l.Rows.GetDentries())
		d := w.dirOf(lcfs.Ino(l.Ino))
		if n := f.cache.nodes[d.Ino]; l.Rows != nil && n != nil && n.complete {
			d.fetched = true
			w.expandDir(d, n)
		} else {
			d.names = int(min(l.Count, pageSize+1))
		}
	}
	top.skipped = top.ahead == nil && top.names <= limit // the next scan asks again for a larger one
	return max(cost, dirCost)
}

// cachePrefetchedDir caches the records of a listing. It caches the names if they match the digest
// of the cached directory. The directory is not kept busy, so it may have changed meanwhile.
func (f *fetcher) cachePrefetchedDir(ino lcfs.Ino, rows *wire.Rows, at uint64) error {
	c := f.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.installManyInodes(rows, at); err != nil {
		return err
	}
	n := c.nodes[ino]
	if n == nil || !n.Rec.IsDir() || n.complete {
		return nil
	}
	k, err := c.rowKeysOf(&n.Rec)
	if err != nil {
		return err
	}
	var sum seal.Digest
	names, fid := make(map[string]entry, len(rows.Dentries)), n.Rec.FID
	err = c.runUnlocked(func() error {
		_, err := decryptNames(k, ino, fid, rows.Dentries, nil, names, &sum)
		return err
	})
	if err == nil && n.hasNoPendingChanges() && n.Rec.FID == fid && sum == n.sums.Rows {
		n.setAllNames(names)
	}
	return err
}

// joinPrefetch is called before an operation asks for names of a directory. If the prefetch is
// listing that directory, joinPrefetch waits for it, and the operation must start again.
func (f *fetcher) joinPrefetch(ctx context.Context, dir lcfs.Ino) (joined bool, err error) {
	if !f.isFar() {
		return false, nil
	}
	f.cache.mu.Lock()
	f.watchForWalk(ctx)
	coming := f.trees.coming[dir]
	f.cache.mu.Unlock()
	if coming == nil {
		return false, nil
	}
	return true, awaitChannel(ctx, coming)
}
