package metadata

import (
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// A far mount takes leases before its programs need them: read leases with each prefetch, and write
// leases ahead of a program that changes one directory after the other, as tar and rm -r do.
// Another mount would have to recall such a lease, and to wait if this one sleeps. So the leases
// that no program has used go back soon.
const (
	seriesFrom     = 3  // changed directories that make a series
	upgradesPerDir = 16 // write leases that a changed directory pays for
	maxUpgrades    = 64
	upgradesAtOnce = 4 // requests
	unusedFor      = 5 * time.Second
)

// treeRewrite follows a program that changes neighbouring directories.
type treeRewrite struct {
	last   *walkedDir
	length int
	credit int // write leases
}

// changeMarks is the part of a walkedDir that concerns write leases.
type changeMarks struct {
	wanted    bool // a program has tried to change an inode that its lease covers
	changed   bool // it has succeeded
	rewritten bool // a program seems to change the whole tree that begins here
	upgraded  bool // the mount has asked for its write lease
}

// noteChange notes that a program has changed n. mu is held.
func (f *fetcher) noteChange(n *Node) {
	if d := f.beginChange(n); d != nil {
		d.changed = true
	}
}

// beginChange notes that a program is about to change n. It returns the directory of n, or nil if
// no walk needs its write lease. mu is held.
func (f *fetcher) beginChange(n *Node) *walkedDir {
	d := f.enteredHomeOf(n)
	if d != nil && !d.wanted {
		d.wanted = true
		if d.upgraded || !f.cache.leases.hasWriteLease(n) { // nobody waits in a new directory
			f.extendRewrite(d)
		}
	}
	return d
}

func (f *fetcher) enteredHomeOf(n *Node) *walkedDir {
	if w := f.trees.walk; w != nil && f.cache.leases.held[lcfs.WholeVolume] == nil {
		if d := w.dirs[n.Rec.Home()]; d != nil && d.entered {
			return d
		}
	}
	return nil
}

// extendRewrite counts a changed directory. A series goes on if d lies at most two levels below an
// ancestor of the previous one. mu is held.
func (f *fetcher) extendRewrite(d *walkedDir) {
	w, s := f.trees.walk, &f.trees.walk.changes
	var before []*walkedDir
	if s.last != nil {
		before = f.pathToRoot(s.last)
	}
	path := f.pathToRoot(d)
	shared := slices.IndexFunc(path[:min(len(path), 3)], func(p *walkedDir) bool { return slices.Contains(before, p) })
	if shared < 0 {
		*s = treeRewrite{}
	}
	s.last = d
	if s.length++; s.length >= seriesFrom {
		if shared > 0 { // otherwise the program has finished a tree, as with rmdir
			path[shared].walked, path[shared].rewritten = true, true
		}
		s.credit = min(s.credit+upgradesPerDir, maxUpgrades)
		w.moveTo(d)
		wait.Wake(f.trees.wake)
	}
}

// upgradeBeforeChange returns a request for the write lease on n, or nil. A far mount that has the
// read lease asks once before its first change. If other mounts read there, the masters would
// refuse the change, and the mount would have to fetch the names again. mu is held.
func (f *fetcher) upgradeBeforeChange(n *Node) func(context.Context) error {
	d := f.enteredHomeOf(n)
	if d == nil || d.wanted || !f.cache.leases.hasAnyLease(n) {
		return nil
	}
	f.beginChange(n)
	return func(ctx context.Context) error {
		f.upgradeLeases(ctx, d)
		return nil
	}
}

// shouldUpgrade reports whether the mount may ask for the write lease on d. mu is held.
func (f *fetcher) shouldUpgrade(d *walkedDir) bool {
	l := f.cache.leases.held[d.Ino]
	return !d.upgraded && !d.wanted && l != nil && !l.write
}

// requestUpgrades asks for write leases on the first of dirs. mu is held.
func (f *fetcher) requestUpgrades(ctx context.Context, requests *sync.WaitGroup, dirs []*walkedDir) {
	t, s := &f.trees, &f.trees.walk.changes
	if dirs = dirs[:min(len(dirs), s.credit)]; len(dirs) == 0 || t.upgrading == upgradesAtOnce {
		return
	}
	t.upgrading, s.credit = t.upgrading+1, s.credit-len(dirs)
	for _, d := range dirs {
		d.upgraded = true
	}
	requests.Go(func() {
		f.upgradeLeases(ctx, dirs...)
		f.cache.mu.Lock()
		defer f.cache.mu.Unlock()
		t.upgrading--
		wait.Wake(t.wake)
	})
}

// upgradeLeases asks for write leases, which come as grants. Changes work without them, too.
func (f *fetcher) upgradeLeases(ctx context.Context, dirs ...*walkedDir) {
	g := &wire.Get{}
	for _, d := range dirs {
		g.Upgrade = append(g.Upgrade, uint64(d.Ino))
	}
	_, _, _ = f.getIfFree(ctx, g)
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	for _, d := range dirs {
		if l := f.cache.leases.held[d.Ino]; l != nil && l.write {
			f.spares.watchLease(d.Ino, l, func() bool { return d.changed })
		}
	}
}

// spareLeases holds the leases that go back unless a program uses them. Guarded by DB.mu.
type spareLeases struct {
	queue []spareLease // in the order of their deadlines
	wake  chan struct{}
}

type spareLease struct {
	dir      lcfs.Ino
	lease    *lease
	stays    func() bool
	deadline time.Time
}

func (s *spareLeases) watchLease(dir lcfs.Ino, l *lease, stays func() bool) {
	if dir != lcfs.WholeVolume {
		s.queue = append(s.queue, spareLease{dir, l, stays, time.Now().Add(unusedFor)})
		wait.Wake(s.wake)
	}
}

// returnUnusedLeases has the leader recall the spare leases that are still unused at their
// deadlines, until ctx ends. After an error they stay until another mount wants them.
func (f *fetcher) returnUnusedLeases(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.spares.wake:
		}
		for more := true; more && wait.Sleep(ctx, unusedFor/10) == nil; {
			var unused []uint64
			unused, more = f.takeUnusedLeases()
			for part := range slices.Chunk(unused, pageSize) {
				_, _, _ = f.getIfFree(ctx, &wire.Get{Unused: part})
			}
		}
	}
}

// takeUnusedLeases returns the directories of the unused leases whose deadline has passed. more
// says that other spare leases remain.
func (f *fetcher) takeUnusedLeases() (unused []uint64, more bool) {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	q, now := f.spares.queue, time.Now()
	for ; len(q) > 0 && !q[0].deadline.After(now); q = q[1:] {
		s := q[0]
		if s.stays() || f.cache.leases.held[s.dir] != s.lease {
			continue
		}
		s.lease.spare, unused = true, append(unused, uint64(s.dir))
	}
	f.spares.queue = slices.Clone(q)
	return unused, len(q) > 0
}

// forgetListing lets a walk fetch a directory again whose unused lease goes back, and shortens
// the horizon: the programs are slower than the prefetch. mu is held.
func (f *fetcher) forgetListing(dir lcfs.Ino) {
	if w := f.trees.walk; w != nil {
		if d := w.dirs[dir]; d != nil && !d.entered {
			if d.fetched {
				w.expired += dirCost + d.names
			}
			d.ahead, d.fetched, d.upgraded = nil, false, false
		}
	}
}
