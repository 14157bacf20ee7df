package metadata

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// How long the kernel may cache metadata. Under a lease on a directory it may do so only if the
// lease is older than quietDir, or if it came without a dispute and no lease was recalled for
// quietAll.
const (
	volumeTrust = time.Second            // under the lease on the whole volume
	dirTrust    = 100 * time.Millisecond // under a lease on a directory
	quietDir    = time.Second
	quietAll    = 2 * time.Second
)

// lease is a lease on a directory. It covers the directory's record and names, and every inode that
// was created in the directory, except subdirectories (meta.Inode.Home). The lease on
// lcfs.WholeVolume covers everything; a mount that holds it holds no other lease.
type lease struct {
	write   bool
	used    bool // an operation has used an inode that it covers
	spare   bool // the mount itself has asked for the recall; see spareLeases
	granted grantPoint
	trusted grantPoint // records read earlier are not trusted; see extendTrust
	began   time.Time  // time of the grant; a directory that this mount created inherits it
	kernel  time.Time  // when the kernel's cache will have expired

	disputed     bool // other mounts will probably want it soon
	kept         bool // it is recalled; see KeepLeases
	changed      bool // programs have changed an inode that it covers
	written      int  // bytes of programs; see NoteWrite
	lastUse      time.Time
	writableFrom int64 // the masters' time at which it became a write lease; 0: long ago
}

// leases holds the leases of this mount, and the recalled leases that it has yet to return. Guarded
// by DB.mu.
type leases struct {
	held   map[lcfs.Ino]*lease // by directory
	wanted time.Time           // time of the last recall
	// leases that have ended here and that the masters still count as held
	returning map[lcfs.Ino]*Returning
	former    map[lcfs.Ino]*formerLease
	elsewhere map[lcfs.Ino]openElsewhere // of the write leases, held or returning
	logIndex  func() uint64              // see Config.LogIndex

	shared  *handover.Memory
	records map[lcfs.Ino]handover.Record // see updateHandoverRecord
}

// Returning holds recalled leases that the mount returns later. It returns read leases once the
// kernel's cache has expired, after the duration Kernel. For write leases it must also flush
// changes and data.
type Returning struct {
	Read, Write map[lcfs.Ino]struct{}
	Kernel      time.Duration

	returned chan struct{} // see End
}

// Terms holds the part of a grant that concerns other mounts.
type Terms struct {
	Disputed bool       // other mounts will probably want the leases soon
	Open     []lcfs.Ino // inodes under write leases that other mounts have open
}

// leaseCovering returns the lease that covers n, nil if there is none.
func (ls *leases) leaseCovering(n *Node) *lease {
	if whole := ls.held[lcfs.WholeVolume]; whole != nil || n.gone {
		return whole
	}
	return ls.held[n.Rec.Home()]
}

// newLease returns a lease that the mount has got just now.
func newLease(write bool, granted grantPoint) *lease {
	return &lease{write: write, granted: granted, trusted: granted, began: time.Now(), lastUse: time.Now()}
}

// vouchesFor reports whether the record of n, which l covers, is current.
func (l *lease) vouchesFor(n *Node) bool { return l.trusted.precedes(n.checked, n.grants) }

// isContested reports whether other mounts have wanted the lease, just before its grant or since.
func (l *lease) isContested() bool { return l.disputed || l.kept }

// hasWriteLease reports whether a write lease covers n: no other mount may read or change n.
func (ls *leases) hasWriteLease(n *Node) bool {
	l := ls.leaseCovering(n)
	return l != nil && l.write
}

// hasAnyLease reports whether any lease covers n: no other mount may change n.
func (ls *leases) hasAnyLease(n *Node) bool { return ls.leaseCovering(n) != nil }

// grantKernelCacheTime returns how long the kernel may cache n, and notes in the lease when that
// cache expires. The kernel's timeout starts only when the answered program runs again, so the
// noted time has a margin.
func (ls *leases) grantKernelCacheTime(n *Node) time.Duration {
	l, now := ls.leaseCovering(n), time.Now()
	if l == nil {
		return 0
	}
	l.used, l.lastUse = true, now
	switch {
	case l == ls.held[lcfs.WholeVolume]:
		l.kernel = now.Add(volumeTrust + 2*dirTrust)
		return volumeTrust
	case l.kept, now.Sub(l.began) < quietDir && (l.disputed || now.Sub(ls.wanted) < quietAll):
		return 0
	}
	l.kernel = now.Add(2 * dirTrust)
	return dirTrust
}

// grant records leases that were granted at a point.
func (ls *leases) grant(dirs []lcfs.Ino, write bool, terms Terms, at grantPoint) {
	if slices.Contains(dirs, lcfs.WholeVolume) { // the masters have dropped the other leases
		clear(ls.held)
		clear(ls.returning)
		clear(ls.former)
		clear(ls.elsewhere)
		defer ls.dropEndedRecords() // only once the new lease has its record
	}
	now, open := time.Now(), slices.Sorted(slices.Values(terms.Open))
	for _, ino := range dirs {
		l := ls.held[ino]
		if l == nil {
			l = newLease(write, at)
			ls.held[ino] = l
		}
		if l.write, l.disputed = write, terms.Disputed; l.disputed {
			l.began, l.lastUse = now, now
		}
		if write && len(open) > 0 {
			ls.elsewhere[ino] = openElsewhere{inodes: open}
		}
		ls.updateHandoverRecord(ino)
		if ino == lcfs.WholeVolume { // the kernel may still cache inodes from the other leases
			l.kernel = now.Add(2 * dirTrust)
		}
	}
}

// inheritedLease returns a lease of the previous process, under which the kernel may still cache.
func inheritedLease(ino lcfs.Ino, write bool, at uint64) *lease {
	l := newLease(write, grantPoint{moment: at})
	l.kernel = time.Now().Add(2 * dirTrust)
	if ino == lcfs.WholeVolume {
		l.kernel = l.kernel.Add(volumeTrust)
	}
	return l
}

// end drops the lease on a directory that the masters never had.
func (ls *leases) end(ino lcfs.Ino) {
	delete(ls.held, ino)
	ls.updateHandoverRecord(ino)
}

func (ls *leases) endAll() {
	clear(ls.held)
	clear(ls.returning)
	clear(ls.former)
	clear(ls.elsewhere)
	ls.dropEndedRecords()
}

// recall ends leases. The leases in free can be returned at once.
func (ls *leases) recall(dirs []lcfs.Ino) (r *Returning, free map[lcfs.Ino]struct{}) {
	r = &Returning{Read: map[lcfs.Ino]struct{}{}, Write: map[lcfs.Ino]struct{}{}, returned: make(chan struct{})}
	free = map[lcfs.Ino]struct{}{}
	for _, ino := range dirs {
		if _, again := ls.returning[ino]; again {
			continue
		}
		l := ls.held[ino]
		if l == nil {
			free[ino] = struct{}{}
			continue
		}
		delete(ls.held, ino)
		if !l.spare {
			ls.wanted = time.Now()
		}
		ls.rememberLease(ino, l)
		kernel := time.Until(l.kernel)
		r.Kernel = max(r.Kernel, kernel)
		switch {
		case l.write:
			r.Write[ino] = struct{}{}
		case kernel > 0:
			r.Read[ino] = struct{}{}
		default:
			free[ino] = struct{}{}
			ls.updateHandoverRecord(ino)
			continue
		}
		ls.returning[ino] = r
	}
	return r, free
}

// excludedOtherMountsAt reports whether no other mount can have read n since a time of the masters.
func (ls *leases) excludedOtherMountsAt(n *Node, at int64) bool {
	l := ls.leaseCovering(n)
	if former := ls.former[n.Rec.Home()]; l == nil && former != nil {
		l = former.lease
	}
	return ls.excludesOtherMounts(n) && (l == nil || l.writableFrom <= at)
}

// excludesOtherMounts reports whether this mount holds a write lease on n or has yet to return one.
// Until the return, no other mount can read n.
func (ls *leases) excludesOtherMounts(n *Node) bool {
	if ls.hasWriteLease(n) {
		return true
	}
	for _, ino := range [...]lcfs.Ino{lcfs.WholeVolume, n.Rec.Home()} {
		if r := ls.returning[ino]; r != nil && r.hasWriteLease(ino) {
			return true
		}
	}
	return false
}

// list returns all leases. Recalled leases appear in read or write, and also in returning.
func (ls *leases) list() (read, write, returning []lcfs.Ino) {
	note := func(ino lcfs.Ino, writes bool) {
		if writes {
			write = append(write, ino)
		} else {
			read = append(read, ino)
		}
	}
	for ino, r := range ls.returning {
		note(ino, r.hasWriteLease(ino))
		returning = append(returning, ino)
	}
	for ino, l := range ls.held {
		note(ino, l.write)
		if l.kept {
			returning = append(returning, ino)
		}
	}
	return read, write, returning
}

// Owns reports whether this mount holds a write lease on an inode. It returns false if the inode is
// not cached.
func (v *DB) Owns(ino lcfs.Ino) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	return n != nil && !n.gone && v.leases.hasWriteLease(n)
}

// Alone reports whether this mount has the lease on the whole volume.
func (v *DB) Alone() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.leases.held[lcfs.WholeVolume] != nil
}

// Grant records new leases on directories.
func (v *DB) Grant(dirs []lcfs.Ino, write bool, terms Terms) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.leases.grant(dirs, write, terms, grantPoint{v.advanceClock(), v.countGrants()})
	for _, dir := range dirs {
		if write && dir != lcfs.WholeVolume {
			v.leases.held[dir].writableFrom = v.Now()
		}
	}
	if !write && v.fetch.isFar() {
		for _, dir := range dirs {
			l := v.leases.held[dir]
			v.fetch.spares.watchLease(dir, l, func() bool { return l.used })
		}
	}
}

// Recall ends leases on directories. Two kinds can be returned at once: read leases under which the
// kernel caches nothing, and leases that the mount does not hold. Recall calls done with these and
// with the open inodes that they cover. The caller passes the other leases to Return later.
func (v *DB) Recall(dirs []lcfs.Ino, done func(dirs, open []lcfs.Ino)) *Returning {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.recall(dirs, done)
}

func (v *DB) recall(dirs []lcfs.Ino, done func(dirs, open []lcfs.Ino)) *Returning {
	for _, dir := range dirs {
		if l := v.leases.held[dir]; l != nil && l.spare {
			v.fetch.forgetListing(dir)
		}
	}
	v.carryClosedFiles(dirs)
	r, free := v.leases.recall(dirs)
	if len(free) > 0 {
		done(inodeList(free), v.opens.coveredByLeases(free))
	}
	if len(r.Write) > 0 {
		v.journal.sendNextBatch()
	}
	return r
}

// Flush waits until the masters have answered all changes made so far. If the masters refuse one of
// them, Flush returns the error, even if another program made the change: otherwise a later change
// could be durable without the earlier one. Config.Losses records the error for the affected
// inodes.
func (v *DB) Flush(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	broken := v.promises.awaitAll(ctx, v.cache)
	if lcfs.KindOf(broken) == lcfs.Interrupted {
		return broken
	}
	return cmp.Or(v.journal.flush(ctx), broken)
}

// FlushJournal is like Flush, but waits for no promise. So the keeper of a promise may call it.
func (v *DB) FlushJournal(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.journal.flush(ctx)
}

// HasPendingChanges reports whether an operation has returned whose change is not durable.
func (v *DB) HasPendingChanges() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	isCollecting := v.journal.next != nil && !v.journal.next.isEmpty()
	return isCollecting || v.journal.hasBatchInFlight() || len(v.promises.list) > 0
}

// Return gives back recalled leases; dirs is r.Read or r.Write. Return calls done with the leases
// and with the open inodes that they cover. It skips a lease that no longer belongs to r, because
// that lease may have been granted and recalled again.
func (v *DB) Return(r *Returning, dirs map[lcfs.Ino]struct{}, done func(dirs, open []lcfs.Ino)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for ino := range dirs {
		if v.leases.returning[ino] != r {
			delete(dirs, ino)
			continue
		}
		delete(v.leases.returning, ino)
		delete(v.leases.elsewhere, ino)
		v.leases.updateHandoverRecord(ino)
	}
	if len(dirs) > 0 {
		done(inodeList(dirs), v.opens.coveredByLeases(dirs))
	}
}

// End lets the operations go on that have waited for the return of the write leases.
func (r *Returning) End() { close(r.returned) }

// EndReadLeases ends all read leases, including recalled ones. The masters have revoked them while
// this mount was asleep.
func (v *DB) EndReadLeases() {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.leases.held, func(_ lcfs.Ino, l *lease) bool { return !l.write })
	maps.DeleteFunc(v.leases.returning, func(ino lcfs.Ino, r *Returning) bool { return !r.hasWriteLease(ino) })
	clear(v.leases.former)
	v.leases.dropEndedRecords()
}

func (r *Returning) hasWriteLease(ino lcfs.Ino) bool {
	_, writes := r.Write[ino]
	return writes
}

func inodeList(set map[lcfs.Ino]struct{}) []lcfs.Ino { return slices.Collect(maps.Keys(set)) }

// Within reports whether leases on dirs may cover an inode.
func (v *DB) Within(ino lcfs.Ino, dirs map[lcfs.Ino]struct{}) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	return n == nil || n.gone || leasesCoverHome(dirs, n.Rec.Home())
}

// leasesCoverHome reports whether leases on dirs cover the inodes created in the directory home.
func leasesCoverHome(dirs map[lcfs.Ino]struct{}, home lcfs.Ino) bool {
	_, whole := dirs[lcfs.WholeVolume]
	_, in := dirs[home]
	return whole || in
}

// Holdings calls tell with all open inodes and all leases; none of them changes during the call.
// returning lists the leases that Return is about to give back.
func (v *DB) Holdings(tell func(open, read, write, returning []lcfs.Ino)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	read, write, returning := v.leases.list()
	tell(v.opens.coveredByLeases(map[lcfs.Ino]struct{}{lcfs.WholeVolume: {}}), read, write, returning)
}
