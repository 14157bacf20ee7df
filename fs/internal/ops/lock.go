package ops

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/interrupt"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// Locker decides about locks. The session implements it with the masters; package session documents
// the methods.
type Locker interface {
	Lock(ctx context.Context, l locks.Lock, wait bool, took func(error)) error
	Unlock(context.Context, locks.Lock) error
	TestLock(context.Context, locks.Lock) (*locks.Lock, error)
	LockLeaser
}

// LockLeaser lets a mount decide about the locks of a file itself. No method blocks.
type LockLeaser interface {
	LeaseLocks(file locks.File, answered func(granted bool))
	ReturnLocks(file locks.File, held []locks.Lock)
	Trust() time.Duration
}

// heldLocks holds the locks that programs of this mount have. A new leader learns the locks from
// here.
type heldLocks struct {
	master Locker
	files  *openFiles

	dropping  underWay[lcfs.Ino] // the calls of DropLocks
	releasing underWay[holding]  // the releases of each owner
	undecided underWay[lcfs.Ino] // the changes of killed programs; see KeepLocksUntilDecided

	mu    sync.Mutex // guards the fields below; not held during a request to the masters
	table lockTable
	lost  *lostLocks
	// unanswered requests; the answer to an interrupted request may come late, or never
	asked     map[holding][]*lockRequest
	waits     *shares.Pool // has the unanswered requests that may wait
	uses      map[locks.File]*lockUse
	leases    *shares.Pool       // has uses
	unlocking map[locks.File]int // unlock requests in flight to the masters
}

// lockRequest is a lock that a program wants.
type lockRequest struct {
	locks.Lock
	ctx   context.Context // ends when the program is interrupted
	party shares.Party
	waits int64 // 1 if the request may wait

	// guarded by heldLocks.mu
	isNew     bool // the program knows of no lock of its own in the range
	isGranted bool
	hasFailed bool // the program has got an error before the masters' answer
}

func newHeldLocks(m Locker, files *openFiles) *heldLocks {
	table := newLockTable()
	table.countWrites = files.data.CountWrites
	return &heldLocks{master: m, files: files, table: table, asked: map[holding][]*lockRequest{},
		lost: newLostLocks(), waits: shares.NewPool(locks.MaxWaits),
		uses: map[locks.File]*lockUse{}, leases: shares.NewPool(maxLeases), unlocking: map[locks.File]int{}}
}

// Lock acquires an fcntl(2) or flock(2) lock, which holds across all mounts. When Lock returns, the
// writes of earlier holders are visible. Kinds Locked, Deadlock, Interrupted, and NoLocks if the
// party of ctx has its share of locks or of waiting requests.
//
// If wait is false and a program of this mount holds a conflicting lock, Lock fails without asking
// the masters. A program that has closed a file holds no lock on it, but the masters may not know
// that yet. Lock waits until they do, even if wait is false.
func (h *heldLocks) Lock(ctx context.Context, l locks.Lock, wait bool) error {
	_, err := h.lockAndStat(ctx, l, wait)
	return err
}

// LockAndStat is like Volume.Lock, and returns the attributes that the previous holder has left. It
// keeps an SQLite database in WAL mode to one mount.
func (v *Volume) LockAndStat(ctx context.Context, l locks.Lock, wait bool) (Attr, error) {
	return v.lockForKernel(ctx, l, wait)
}

func (h *heldLocks) lockAndStat(ctx context.Context, l locks.Lock, wait bool) (Attr, error) {
	dropping := h.dropping.list(l.Ino)
	if !wait && len(dropping) == 0 && h.hasLocalConflict(l) {
		return Attr{}, lcfs.E("lock", lcfs.Locked, nil)
	}
	if err := h.awaitCreation(ctx, l.Ino); err != nil {
		return Attr{}, err
	}
	isFirst := !h.hasAnyLock(l)
	if err := h.commitBeforeDowngrade(ctx, l); err != nil {
		return Attr{}, err
	}
	err := h.requestLock(ctx, l, wait)
	mayBeFreeSoon := !wait && len(dropping) > 0 && lcfs.KindOf(err) == lcfs.Locked
	if mayBeFreeSoon && awaitSteps(ctx, dropping) == nil {
		err = h.requestLock(ctx, l, false)
	}
	if err != nil {
		return Attr{}, err
	}
	ctx, endShield := interrupt.Shield(ctx) // EINTR would hide that the program has the lock
	defer endShield()
	// The request may have waited through the end of the session, behind a lock that is lost now.
	// Its program must not begin work of which only a part would fail.
	if fence := losses.FenceOf(ctx); fence.IsClosed() {
		if err := fence.Reopen(); err != nil {
			if isFirst { // otherwise the owner's earlier locks would go, too
				h.mu.Lock()
				defer h.mu.Unlock()
				h.giveBack(ctx, l)
			}
			return Attr{}, err
		}
	}
	return h.files.inodes.GetAttr(ctx, l.Ino)
}

// awaitCreation waits until the masters have a new file. A pending creation would end with the
// session. Another mount could then lock its own file of that name, while this lock comes back.
func (h *heldLocks) awaitCreation(ctx context.Context, ino lcfs.Ino) error {
	db := h.files.db
	if !db.IsUnconfirmed(ino) {
		return nil
	}
	if err := db.Flush(ctx); lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	return h.files.checkExists(ctx, ino) // the masters may have refused this change, or another one
}

// hasAnyLock reports whether the owner of l holds a lock of that kind on the file.
func (h *heldLocks) hasAnyLock(l locks.Lock) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.table.Count(l) > 0
}

// giveBack releases a lock of which no program knows. mu is held, but not while waiting.
func (h *heldLocks) giveBack(ctx context.Context, l locks.Lock) {
	h.table.Unlock(l)
	h.returnLease(l.File())
	_ = h.unlockAtMasters(ctx, l) // the release takes effect even after an error
}

// hasLocalConflict reports whether another program of this mount holds a lock that conflicts with
// l. It is false for the conversion of a flock(2) lock: a failed conversion drops the old lock, and
// the masters must hear of that.
func (h *heldLocks) hasLocalConflict(l locks.Lock) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, found := h.table.Test(l)
	return found && !(l.Flock && h.table.Has(l))
}

// requestLock decides a request locally under a lease, or sends it to the masters.
func (h *heldLocks) requestLock(ctx context.Context, l locks.Lock, wait bool) error {
	h.mu.Lock()
	isLocal := h.mayDecideLocally(ctx, &l, wait)
	// A release under way would take the new lock with it. The owner may even be another program,
	// because the kernel soon reuses the id of a killed one.
	if releases := h.releasing.list(fileAndOwnerOf(&l)); len(releases) > 0 {
		h.mu.Unlock()
		if err := awaitSteps(ctx, releases); err != nil {
			return err
		}
		return h.requestLock(ctx, l, wait)
	}
	if isLocal {
		defer h.mu.Unlock()
		return h.decideLocally(l, shares.PartyOf(ctx))
	}
	r := h.addRequest(ctx, l, wait)
	h.mu.Unlock()
	if r == nil {
		return lcfs.E("lock", lcfs.NoLocks, nil)
	}
	err := h.master.Lock(ctx, l, wait, func(err error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		switch wanted := h.removeRequests(&l, func(other *lockRequest) bool { return other == r }); {
		case !wanted: // DropLocks has released it meanwhile
		case err == nil:
			h.noteGrant(r)
		case l.Flock: // a failed flock(2) drops the owner's earlier lock, if any
			h.table.Unlock(l)
		}
	})
	if lcfs.KindOf(err) == lcfs.Interrupted {
		return h.settleInterrupted(r, err)
	}
	return err
}

// addRequest notes a request for the masters, or returns nil if its party has no room for it. The
// request holds the room for its lock, so that the mount never has more locks than a hello may
// list. mu is held.
func (h *heldLocks) addRequest(ctx context.Context, l locks.Lock, wait bool) *lockRequest {
	_, hasLock := h.table.Own(l)
	r := &lockRequest{Lock: l, ctx: ctx, party: h.table.findPayer(&l, shares.PartyOf(ctx)), isNew: !hasLock}
	if wait {
		r.waits = 1
	}
	if wait && !h.waits.Fits(r.party, r.waits) || !h.table.pool.Take(r.party, mostGrowth) {
		return nil
	}
	h.waits.Add(r.party, r.waits)
	h.asked[fileAndOwnerOf(&l)] = append(h.asked[fileAndOwnerOf(&l)], r)
	return r
}

// removeRequests forgets some requests of the owner of l, frees their room, and reports whether
// there were any. mu is held.
func (h *heldLocks) removeRequests(l *locks.Lock, which func(*lockRequest) bool) (found bool) {
	key := fileAndOwnerOf(l)
	before := h.asked[key]
	left := slices.DeleteFunc(before, func(r *lockRequest) bool {
		if !which(r) {
			return false
		}
		h.table.pool.Add(r.party, -mostGrowth)
		h.waits.Add(r.party, -r.waits)
		return true
	})
	if len(left) == 0 {
		delete(h.asked, key)
	} else {
		h.asked[key] = left
	}
	return len(left) < len(before)
}

// Unlock releases locks. The next holder sees the data that was written under them. Kind NoLocks:
// the call would split a lock of a party that has its share, and has released nothing.
func (h *heldLocks) Unlock(ctx context.Context, l locks.Lock) error {
	defer h.releasing.begin(fileAndOwnerOf(&l))()
	ctx, endShield := interrupt.Shield(ctx)
	defer endShield()
	_ = awaitSteps(ctx, h.undecided.listAll()) // the release takes effect even if ctx has ended
	err := h.commitWritesUnder(ctx, l)
	h.mu.Lock()
	defer h.mu.Unlock()
	leased := h.mayDecideLocally(ctx, &l, false)
	if !h.table.MayUnlock(l) {
		return lcfs.E("unlock", lcfs.NoLocks, nil)
	}
	h.lost.release(l)
	h.table.Unlock(l)
	if leased {
		return err
	}
	return cmp.Or(err, h.unlockAtMasters(ctx, l))
}

// unlockAtMasters releases locks at the masters. mu is held, but not while waiting.
func (h *heldLocks) unlockAtMasters(ctx context.Context, l locks.Lock) error {
	file := l.File()
	h.unlocking[file]++
	h.mu.Unlock()
	err := h.master.Unlock(ctx, l)
	h.mu.Lock()
	if h.unlocking[file]--; h.unlocking[file] == 0 {
		delete(h.unlocking, file)
	}
	if use := h.uses[file]; err != nil && use != nil {
		use.overtaken = true
	}
	return err
}

// DropLocks releases all locks that an owner has on a file.
func (h *heldLocks) DropLocks(ctx context.Context, ino lcfs.Ino, owner uint64) error {
	defer h.dropping.begin(ino)()
	ofFcntl := locks.Lock{Ino: ino, Owner: locks.Owner{ID: owner}, Range: lcfs.Range{Len: locks.End}}
	ofFlock := ofFcntl
	ofFlock.Flock = true
	h.mu.Lock()
	wasDoubtful := [...]bool{h.lost.release(ofFcntl), h.lost.release(ofFlock)} // before anything waits
	h.mu.Unlock()
	for i, l := range [...]locks.Lock{ofFcntl, ofFlock} {
		h.mu.Lock()
		wasInterrupted := h.removeInterrupted(l)
		mayHaveLock := h.table.Has(l) || h.lost.table.Has(l) || wasDoubtful[i]
		if wasInterrupted && !mayHaveLock {
			now, cancel := context.WithCancel(ctx)
			cancel() // the program has done nothing under that lock, and need not wait for the masters
			_ = h.unlockAtMasters(now, l)
		}
		h.mu.Unlock()
		if mayHaveLock {
			if err := h.Unlock(ctx, l); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestLock returns a lock that conflicts with l, or nil. It ignores the locks of a program that has
// closed the file.
func (h *heldLocks) TestLock(ctx context.Context, l locks.Lock) (*locks.Lock, error) {
	_ = awaitSteps(ctx, h.dropping.list(l.Ino)) // the request below fails, too
	h.mu.Lock()
	leased := h.mayDecideLocally(ctx, &l, false)
	other, found := h.table.Test(l)
	h.mu.Unlock()
	switch {
	case !leased:
		return h.master.TestLock(ctx, l)
	case found:
		return &other, nil
	}
	return nil, nil
}

// OwnLock returns a lock of this mount's programs that conflicts with l, if there is one.
func (h *heldLocks) OwnLock(l locks.Lock) (other locks.Lock, found bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.table.Test(l)
}

// FindLock returns the first lock that the owner of l has in its range, or nil.
func (h *heldLocks) FindLock(l locks.Lock) *locks.Lock {
	h.mu.Lock()
	defer h.mu.Unlock()
	if own, found := h.table.Own(l); found {
		return &own
	}
	return nil
}

// Locked reports whether programs of this mount have locks on a file.
func (h *heldLocks) Locked(ino lcfs.Ino) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.table.Any(ino)
}

// Locks lists the locks of this mount's programs, for a hello. It also gives back all lock leases,
// because the masters would not hear of later locks taken under them.
func (h *heldLocks) Locks() []locks.Lock {
	h.mu.Lock()
	defer h.mu.Unlock()
	for file := range h.uses {
		h.returnLease(file)
	}
	return h.table.Held()
}
