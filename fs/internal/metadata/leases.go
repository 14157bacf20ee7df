package metadata

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// How long the kernel may keep what it is told.
const (
	volumeTrust = time.Second            // under the lease on the whole volume
	dirTrust    = 100 * time.Millisecond // under one on a directory, if nobody else has wanted
	quietDir    = time.Second            // that one for so long,
	quietAll    = 2 * time.Second        // or any for so long
)

// lease is one on a directory. It covers the directory's own record and names and, of its children
// and of all that were made in it, everything but directories (meta.Inode.Home). The one on
// lcfs.WholeVolume covers everything; while it is there, there is no other.
type lease struct {
	write  bool
	since  uint64    // moment of the grant: what was read before is not believed
	began  time.Time // of the grant; for a directory that this mount has made, that of its parent
	kernel time.Time // by then the kernel has forgotten what it was told
}

// leases are those that this mount has, and those that it has yet to give back. Guarded by
// Volume.mu.
type leases struct {
	held   map[lcfs.Ino]*lease // by directory
	wanted time.Time           // when somebody else last wanted one
	// those that have ended, and of which the masters hear later
	returning map[lcfs.Ino]*Returning
}

// Returning are leases that go back later: those to read once the kernel has forgotten what it was
// told, which takes Kernel; those to write once changes and data are flushed too.
type Returning struct {
	Read, Write map[lcfs.Ino]struct{}
	Kernel      time.Duration
}

// on returns the lease that covers n, nil if there is none.
func (ls *leases) on(n *Node) *lease {
	if whole := ls.held[lcfs.WholeVolume]; whole != nil || n.gone {
		return whole
	}
	return ls.held[n.Rec.Home()]
}

// owns reports whether only this mount may change n, and nobody else read it.
func (ls *leases) owns(n *Node) bool {
	l := ls.on(n)
	return l != nil && l.write
}

// keeps reports whether nobody else changes n.
func (ls *leases) keeps(n *Node) bool { return ls.on(n) != nil }

// kernelTrust returns how long the kernel may keep what it is told of n, and counts on its doing
// so. Its time begins when a program gets to run that has been answered, so it is given longer to
// forget.
func (ls *leases) kernelTrust(n *Node) time.Duration {
	l, now := ls.on(n), time.Now()
	switch {
	case l == nil:
		return 0
	case l == ls.held[lcfs.WholeVolume]:
		l.kernel = now.Add(volumeTrust + 2*dirTrust)
		return volumeTrust
	case now.Sub(l.began) < quietDir && now.Sub(ls.wanted) < quietAll:
		return 0
	}
	l.kernel = now.Add(2 * dirTrust)
	return dirTrust
}

// grant notes leases that were given at a moment.
func (ls *leases) grant(dirs []lcfs.Ino, write bool, at uint64) {
	if slices.Contains(dirs, lcfs.WholeVolume) { // the masters have forgotten the others
		clear(ls.held)
		clear(ls.returning)
	}
	now := time.Now()
	for _, ino := range dirs {
		l := ls.held[ino]
		if l == nil {
			l = &lease{since: at, began: now}
			ls.held[ino] = l
		}
		l.write = write
		if ino == lcfs.WholeVolume { // the kernel may still keep what it was told under the others
			l.kernel = now.Add(2 * dirTrust)
		}
	}
}

// recall ends leases. free are those that can go back at once.
func (ls *leases) recall(dirs []lcfs.Ino) (r *Returning, free map[lcfs.Ino]struct{}) {
	r = &Returning{Read: map[lcfs.Ino]struct{}{}, Write: map[lcfs.Ino]struct{}{}}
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
		ls.wanted = time.Now()
		kernel := time.Until(l.kernel)
		r.Kernel = max(r.Kernel, kernel)
		switch {
		case l.write:
			r.Write[ino] = struct{}{}
		case kernel > 0:
			r.Read[ino] = struct{}{}
		default:
			free[ino] = struct{}{}
			continue
		}
		ls.returning[ino] = r
	}
	return r, free
}

// hides reports whether this mount has a lease to write on n, or has yet to give one back: until
// then nobody else can look at it.
func (ls *leases) hides(n *Node) bool {
	if ls.owns(n) {
		return true
	}
	for _, ino := range [...]lcfs.Ino{lcfs.WholeVolume, n.Rec.Home()} {
		if r := ls.returning[ino]; r != nil && r.writes(ino) {
			return true
		}
	}
	return false
}

// list returns all leases, also those that are on their way back, which returning has too.
func (ls *leases) list() (read, write, returning []lcfs.Ino) {
	note := func(ino lcfs.Ino, writes bool) {
		if writes {
			write = append(write, ino)
		} else {
			read = append(read, ino)
		}
	}
	for ino, r := range ls.returning {
		note(ino, r.writes(ino))
		returning = append(returning, ino)
	}
	for ino, l := range ls.held {
		note(ino, l.write)
	}
	return read, write, returning
}

// Owns reports whether only this mount works on an inode; false if it is not in memory.
func (v *DB) Owns(ino lcfs.Ino) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	return n != nil && !n.gone && v.leases.owns(n)
}

// Alone reports whether this mount has the lease on the whole volume.
func (v *DB) Alone() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.leases.held[lcfs.WholeVolume] != nil
}

// Grant starts work under leases on directories.
func (v *DB) Grant(dirs []lcfs.Ino, write bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.leases.grant(dirs, write, v.tick())
}

// Recall ends leases on directories. Those to read of which the kernel knows nothing, and those
// that there are none of, are returned at once: done is called with them and with what is open
// there. Return gives back the others.
func (v *DB) Recall(dirs []lcfs.Ino, done func(dirs, open []lcfs.Ino)) *Returning {
	v.mu.Lock()
	defer v.mu.Unlock()
	r, free := v.leases.recall(dirs)
	if len(free) > 0 {
		done(list(free), v.opens.within(free))
	}
	if len(r.Write) > 0 {
		v.journal.sendNext()
	}
	return r
}

// Flush returns when all changes made so far have been answered. Whoever waits for one that is
// refused gets the error, whosever it was: otherwise what was changed later could be durable
// without it. Config.Losses has it for those whom it concerns.
func (v *DB) Flush(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	broken := v.promises.await(ctx, v.cache)
	if lcfs.KindOf(broken) == lcfs.Interrupted {
		return broken
	}
	return cmp.Or(v.journal.flush(ctx), broken)
}

// Return calls done with dirs, the leases to read or those to write of r, and with what is open
// there, but for those that were over before: the same may have been granted and recalled again.
func (v *DB) Return(r *Returning, dirs map[lcfs.Ino]struct{}, done func(dirs, open []lcfs.Ino)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for ino := range dirs {
		if v.leases.returning[ino] != r {
			delete(dirs, ino)
			continue
		}
		delete(v.leases.returning, ino)
	}
	if len(dirs) > 0 {
		done(list(dirs), v.opens.within(dirs))
	}
}

// Slept ends all leases to read, also those that are on their way back: the masters have given them
// up while this mount was away.
func (v *DB) EndReadLeases() {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.leases.held, func(_ lcfs.Ino, l *lease) bool { return !l.write })
	maps.DeleteFunc(v.leases.returning, func(ino lcfs.Ino, r *Returning) bool { return !r.writes(ino) })
}

func (r *Returning) writes(ino lcfs.Ino) bool {
	_, writes := r.Write[ino]
	return writes
}

func list(set map[lcfs.Ino]struct{}) []lcfs.Ino { return slices.Collect(maps.Keys(set)) }

// Within reports whether leases on dirs may cover an inode.
func (v *DB) Within(ino lcfs.Ino, dirs map[lcfs.Ino]struct{}) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	return n == nil || n.gone || covers(dirs, n.Rec.Home())
}

// covers reports whether leases on dirs cover what was made in a directory.
func covers(dirs map[lcfs.Ino]struct{}, home lcfs.Ino) bool {
	_, whole := dirs[lcfs.WholeVolume]
	_, in := dirs[home]
	return whole || in
}

// Holdings calls tell with all that has handles and all leases, before any of it changes.
// returning are those of them that Return is about to give back.
func (v *DB) Holdings(tell func(open, read, write, returning []lcfs.Ino)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	read, write, returning := v.leases.list()
	tell(v.opens.within(map[lcfs.Ino]struct{}{lcfs.WholeVolume: {}}), read, write, returning)
}
