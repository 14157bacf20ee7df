package fusefs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// checksEach is how many descriptors of one party the mount checks in a second, on average.
const checksEach = 4096

// lockOwner is a lock owner that has asked for locks through a handle. If its program may have a
// descriptor of the file whose close sends no FLUSH, the owner is watched: the mount checks in
// /proc whether the program still has its descriptors of the file.
type lockOwner struct {
	fh, id uint64
	ino    lcfs.Ino
	party  shares.Party // of the handle

	// Holds a token from a check until the locks are released, because the same program may ask for
	// them again. It guards the fields below.
	turn    chan struct{}
	files   caller.Descriptors // without numbers: the owner is not watched
	removed bool
	record  handover.Record

	seen atomic.Uint64 // the file's latest silent handle when the program was inspected
}

// watchedOwner is the one owner that stands for all descriptors which a program has of a file.
type watchedOwner struct {
	*lockOwner
	pid uint32
}

// silentHandles counts the handles of a file that have no FLUSH, and names the latest of them.
type silentHandles struct{ count, latest uint64 }

type lockOwners struct {
	dropLocks func(ctx context.Context, ino lcfs.Ino, owner uint64) error
	handles   *handles
	// Has the watched descriptors. Beyond its share, a party's programs keep only that of the call.
	descriptors *shares.Pool
	checking    atomic.Bool // checkAll runs
	rounds      uint64      // of checkAll

	mu      sync.Mutex                           // not held during a check
	of      map[uint64]map[uint64]*lockOwner     // by handle and id; guarded by mu
	watched map[lcfs.Ino]map[uint64]watchedOwner // by file and id; guarded by mu
}

func newLockOwners(h *handles, dropLocks func(context.Context, lcfs.Ino, uint64) error) *lockOwners {
	return &lockOwners{dropLocks: dropLocks, handles: h, descriptors: shares.NewPool(locks.MaxHeld),
		of: map[uint64]map[uint64]*lockOwner{}, watched: map[lcfs.Ino]map[uint64]watchedOwner{}}
}

// takeTurn waits for the owner's turn, and returns false if ctx ends first. The caller calls
// releaseTurn.
func (o *lockOwner) takeTurn(ctx context.Context) bool {
	select {
	case o.turn <- struct{}{}:
		return true
	default:
	}
	select {
	case o.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (o *lockOwner) releaseTurn() { <-o.turn }

// noteRequest records that a thread asks for a lock through a handle. A flock lock belongs to the
// open file and outlives the program that asked, so it needs no checks. For other locks, the
// program is inspected again if it may have got a silent handle since the last time.
func (t *lockOwners) noteRequest(ctx context.Context, fh uint64, l locks.Lock, thread uint32) error {
	f, latest, ok := t.handles.noteLock(fh, l.Flock)
	if !ok {
		return nil
	}
	for {
		o, isNew := t.findOrAdd(fh, &f, l.ID, false)
		switch {
		case o == nil:
			return unix.ENOLCK
		case !isNew && (l.Flock || o.seen.Load() >= latest):
			return nil
		case !isNew && !o.takeTurn(ctx):
			return unix.EINTR
		case o.removed:
			o.releaseTurn()
			continue
		}
		files := caller.Descriptors{PID: l.PID, File: f.Ino, Dev: t.handles.dev}
		if latest > 0 && !l.Flock {
			files.Find(ctx, thread)
		}
		if more := len(files.Numbers) - len(o.files.Numbers); more > 0 && !t.descriptors.Fits(o.party, int64(more)) {
			files.Numbers = slices.Clone(files.Numbers[:1])
		}
		t.setDescriptors(o, files)
		o.seen.Store(latest)
		o.record.Replace(t.handles.recordOwner(o, l.Flock))
		o.releaseTurn()
		return nil
	}
}

// findOrAdd returns the watched owner with an id on a handle's file, or else that of the handle. If
// the owner is new, the caller has its turn. An owner counts as a handle of its party; unless
// always is set, findOrAdd returns nil if it does not fit.
func (t *lockOwners) findOrAdd(fh uint64, f *openFile, id uint64, always bool) (o *lockOwner, isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o = cmp.Or(t.watched[f.Ino][id].lockOwner, t.of[fh][id]); o != nil {
		return o, false
	}
	if !always && !t.handles.pool.Fits(f.party, 1) {
		return nil, false
	}
	t.handles.pool.Add(f.party, 1)
	o = &lockOwner{fh: fh, id: id, ino: f.Ino, party: f.party, turn: make(chan struct{}, 1)}
	o.turn <- struct{}{}
	if t.of[fh] == nil {
		t.of[fh] = map[uint64]*lockOwner{}
	}
	t.of[fh][id] = o
	return o, true
}

// setDescriptors watches an owner, or stops that if files has no numbers. The caller has the turn.
func (t *lockOwners) setDescriptors(o *lockOwner, files caller.Descriptors) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if other := t.watched[o.ino][o.id].lockOwner; other != nil && other != o {
		return // another thread of the program has been faster
	}
	t.descriptors.Add(o.party, int64(len(files.Numbers)-len(o.files.Numbers)))
	if o.files = files; len(files.Numbers) == 0 {
		if delete(t.watched[o.ino], o.id); len(t.watched[o.ino]) == 0 {
			delete(t.watched, o.ino)
		}
		return
	}
	if t.watched[o.ino] == nil {
		t.watched[o.ino] = map[uint64]watchedOwner{}
	}
	t.watched[o.ino][o.id] = watchedOwner{o, files.PID}
}

// remove releases the locks of an owner, and forgets it. The caller has the turn.
func (t *lockOwners) remove(ctx context.Context, o *lockOwner) error {
	if o.removed {
		return nil
	}
	defer t.forget(o) // until then, the program's next request finds the owner, and waits for the turn
	return t.dropLocks(ctx, o.ino, o.id)
}

// forget takes an owner out of the table. The caller has the turn.
func (t *lockOwners) forget(o *lockOwner) {
	o.record.Drop()
	o.removed = true
	t.handles.pool.Add(o.party, -1)
	t.mu.Lock()
	if delete(t.of[o.fh], o.id); len(t.of[o.fh]) == 0 {
		delete(t.of, o.fh)
	}
	t.mu.Unlock()
	t.setDescriptors(o, caller.Descriptors{})
}

// removeAll removes the owners of a handle that is closed.
func (t *lockOwners) removeAll(ctx context.Context, fh uint64) (err error) {
	t.mu.Lock()
	list := slices.Collect(maps.Values(t.of[fh]))
	t.mu.Unlock()
	for _, o := range list {
		if o.takeTurn(ctx) {
			err = errors.Join(err, t.remove(ctx, o))
			o.releaseTurn()
		}
	}
	return err
}

// noteFlush forgets an owner whose locks a FLUSH through the handle has released. The handle's
// RELEASE may come much later, and must not release the locks that the program has by then. A
// watched owner stays until its next check.
func (t *lockOwners) noteFlush(ctx context.Context, fh, id uint64) {
	t.mu.Lock()
	o := t.of[fh][id]
	t.mu.Unlock()
	if o != nil && o.takeTurn(ctx) {
		defer o.releaseTurn()
		if !o.removed && len(o.files.Numbers) == 0 {
			t.forget(o)
		}
	}
}

// releaseIfProgramClosed releases the locks of a thread's program on a file, if it has closed the
// file without a FLUSH.
func (t *lockOwners) releaseIfProgramClosed(ctx context.Context, ino lcfs.Ino, thread uint32) {
	t.mu.Lock()
	watched := maps.Clone(t.watched[ino])
	t.mu.Unlock()
	if len(watched) > caller.QuickLooks {
		ctx.Done()
	}
	for _, w := range watched {
		if caller.IsThreadOf(thread, w.pid) {
			t.removeIfClosed(ctx, w.lockOwner)
		}
	}
}

// releaseIfOwnerClosed is like releaseIfProgramClosed, for the program that a lock's owner stands
// for. It reports whether the locks are gone.
func (t *lockOwners) releaseIfOwnerClosed(ctx context.Context, ino lcfs.Ino, id uint64) (released bool) {
	t.mu.Lock()
	o := t.watched[ino][id].lockOwner
	t.mu.Unlock()
	return o != nil && t.removeIfClosed(ctx, o)
}

// removeIfClosed removes an owner that has closed its file, and reports whether the owner is gone.
func (t *lockOwners) removeIfClosed(ctx context.Context, o *lockOwner) (removed bool) {
	if !o.takeTurn(ctx) {
		return false
	}
	defer o.releaseTurn()
	if o.files.AnyClosed() {
		_ = t.remove(ctx, o) // the release takes effect even after an error
	}
	return o.removed
}

// checkAll is called every second, and checks the owners of all files for the sake of waiters. A
// party with very many descriptors gets a part of its owners checked each time.
func (t *lockOwners) checkAll(ctx context.Context) {
	if !t.checking.CompareAndSwap(false, true) {
		return // the last check waits for the masters
	}
	defer t.checking.Store(false)
	t.rounds++
	for _, o := range t.listWatched() {
		if every := 1 + uint64(t.descriptors.Held(o.party))/checksEach; (t.rounds+o.fh+o.id)%every == 0 {
			t.removeIfClosed(ctx, o)
		}
	}
}

// releaseClosedOwners checks the watched owners of some files at once.
func (t *lockOwners) releaseClosedOwners(ctx context.Context, which func(lcfs.Ino) bool) {
	for _, o := range t.listWatched() {
		if which(o.ino) {
			t.removeIfClosed(ctx, o)
		}
	}
}

func (t *lockOwners) listWatched() (list []*lockOwner) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, of := range t.watched {
		for _, w := range of {
			list = append(list, w.lockOwner)
		}
	}
	return list
}
