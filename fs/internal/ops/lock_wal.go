package ops

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"lcfs/fs/internal/interrupt"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wait"
)

// SQLite's index of a WAL; see "SQLite in WAL mode" in doc.go.
const (
	walIndexSuffix = "-shm"
	firstWALLock   = 120 // SQLite locks no byte of the index before this one
	inUseByte      = 128 // each program that maps the index has a shared lock on this byte
)

const (
	maxKnownFiles   = 4096
	maxJoiners      = 1024
	retryInUseEvery = 100 * time.Millisecond // for a request that may wait
	// A short refusal is no news: the program that had the index may just have closed it.
	explainRefusalAfter = time.Second
	explainRefusalEvery = time.Minute
)

// walIndexes keeps each index to the programs of one mount. The zero value is ready for use.
type walIndexes struct {
	turns underWay[lcfs.Ino] // one shared request at a time for each file; begun with mu held

	mu      sync.Mutex // not held while waiting
	files   map[lcfs.Ino]knownFile
	joiners map[holding]bool // owners that have found the index in use, and so will not reset it
}

// knownFile is a file whose name the mount has checked.
type knownFile struct {
	isIndex      bool
	refusedSince time.Time // zero after a grant
	explainedAt  time.Time
}

// NoteName tells the volume a name under which the kernel may open a file.
func (v *Volume) NoteName(name string, ino lcfs.Ino) {
	if strings.HasSuffix(name, walIndexSuffix) {
		v.walIndexes.updateFile(ino, func(f *knownFile) { f.isIndex = true })
	}
}

func (w *walIndexes) updateFile(ino lcfs.Ino, update func(*knownFile)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.files[ino]
	update(&f)
	w.files = putBounded(w.files, ino, f, maxKnownFiles)
}

// putBounded sets a key of m, which may be nil. A full map first loses an arbitrary key.
func putBounded[K comparable, V any](m map[K]V, key K, value V, limit int) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	delete(m, key)
	for other := range m {
		if len(m) < limit {
			break
		}
		delete(m, other)
	}
	m[key] = value
	return m
}

// isInUseLock reports whether l is the lock with which SQLite marks an index as in use. If the
// mount has not seen the file's name, as after a takeover, it searches the file's directory.
func (v *Volume) isInUseLock(ctx context.Context, l locks.Lock) (bool, error) {
	if l.Flock || l.Range != (lcfs.Range{Off: inUseByte, Len: 1}) {
		return false, nil
	}
	w := &v.walIndexes
	w.mu.Lock()
	f, isKnown := w.files[l.Ino]
	w.mu.Unlock()
	if isKnown {
		return f.isIndex, nil
	}
	isIndex, err := v.findIndexName(ctx, l.Ino)
	if err != nil && lcfs.KindOf(err) != lcfs.Stale { // the file's first directory may be gone
		return false, err
	}
	w.updateFile(l.Ino, func(f *knownFile) { f.isIndex = f.isIndex || isIndex })
	return isIndex, nil
}

func (v *Volume) findIndexName(ctx context.Context, ino lcfs.Ino) (found bool, err error) {
	rec, err := ReadRecord(ctx, v.db.Peek, ino)
	if err != nil {
		return false, err
	}
	isIndexName := func(e metadata.Entry) bool { return e.Ino == ino && strings.HasSuffix(e.Name, walIndexSuffix) }
	for dir := (metadata.DirCursor{}); !dir.End && !found; found = slices.ContainsFunc(dir.Page, isIndexName) {
		if err := v.db.Next(ctx, rec.Parent, &dir); err != nil {
			return false, err
		}
	}
	return found, nil
}

// findIndexUsers reports whether the owner of l, and any other program of this mount, use the
// index. The lock of a user may have merged with SQLite's locks before it. A shared lock on more
// bytes, such as the whole file, proves nothing: other mounts may have it, too.
func (h *heldLocks) findIndexUsers(l locks.Lock) (self, others bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, held := range h.table.HeldOn(l.File()) {
		if held.Off >= firstWALLock && held.End() == inUseByte+1 {
			self, others = self || held.ID == l.ID, others || held.ID != l.ID
		}
	}
	return self, others
}

// TestLockForKernel is like Volume.TestLock, but shows an index that another mount uses as locked
// exclusively.
func (v *Volume) TestLockForKernel(ctx context.Context, l locks.Lock) (*locks.Lock, error) {
	if isInUseLock, err := v.isInUseLock(ctx, l); err != nil {
		return nil, err
	} else if !isInUseLock {
		return v.TestLock(ctx, l)
	}
	_ = awaitSteps(ctx, v.dropping.list(l.Ino)) // the test fails, too
	if self, others := v.findIndexUsers(l); self || others {
		other, err := v.TestLock(ctx, l)
		v.walIndexes.markJoiner(l, other != nil && !other.Write)
		return other, err
	}
	v.walIndexes.markJoiner(l, false)
	l.Write = true
	other, err := v.TestLock(ctx, l)
	if other == nil || err != nil {
		return nil, err
	}
	other.Write = true
	if v.FindLock(l) != nil { // the try would change the owner's lock
		return other, nil
	}
	// The leader ends a silent session only if a request wants its lock. A test is not enough.
	if err = v.requestLock(ctx, l, false); err == nil {
		v.releaseUnknownLock(ctx, l)
	} else if lcfs.KindOf(err) == lcfs.Locked {
		v.noteIndexRefusal(l)
		return other, nil
	}
	return nil, err
}

// markJoiner records whether the owner of l has found the index in use. It returns the old mark.
func (w *walIndexes) markJoiner(l locks.Lock, isJoiner bool) (was bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	key := fileAndOwnerOf(&l)
	was = w.joiners[key]
	delete(w.joiners, key)
	if isJoiner {
		w.joiners = putBounded(w.joiners, key, true, maxJoiners)
	}
	return was
}

// lockForKernel is like lockAndStat, but keeps an index to one mount.
func (v *Volume) lockForKernel(ctx context.Context, l locks.Lock, mayWait bool) (a Attr, err error) {
	isInUseLock, err := v.isInUseLock(ctx, l)
	switch {
	case err != nil:
		return a, err
	case !isInUseLock:
		return v.lockAndStat(ctx, l, mayWait)
	case l.Write:
		a, err = v.lockAndStat(ctx, l, mayWait)
		// old versions of SQLite make no test, and take this refusal for one
		v.walIndexes.markJoiner(l, lcfs.KindOf(err) == lcfs.Locked)
		return a, err
	}
	a, err = v.shareIndex(ctx, l)
	for mayWait && lcfs.KindOf(err) == lcfs.Locked {
		if err := wait.Sleep(ctx, retryInUseEvery); err != nil {
			return a, lcfs.E("lock", lcfs.Interrupted, err)
		}
		a, err = v.shareIndex(ctx, l)
	}
	return a, err
}

// shareIndex tries to get the shared lock l. Kind Locked: another mount has the index, or may have
// had it since the owner has found it in use.
func (v *Volume) shareIndex(ctx context.Context, l locks.Lock) (a Attr, err error) {
	endTurn, err := v.walIndexes.takeTurn(ctx, l.Ino)
	if err != nil {
		return a, err
	}
	defer endTurn()
	isJoiner := v.walIndexes.markJoiner(l, false)
	own := v.FindLock(l)
	switch self, others := v.findIndexUsers(l); {
	case self, own != nil && own.Write:
		a, err = v.lockAndStat(ctx, l, false)
	case others:
		a, err = v.joinIndexUsers(ctx, l)
	case isJoiner:
		err = lcfs.E("lock", lcfs.Locked, nil)
	default:
		a, err = v.claimIndex(ctx, l)
	}
	if err == nil {
		v.walIndexes.updateFile(l.Ino, func(f *knownFile) { f.isIndex, f.refusedSince = true, time.Time{} })
	} else if lcfs.KindOf(err) == lcfs.Locked {
		v.noteIndexRefusal(l)
	}
	return a, err
}

func (w *walIndexes) takeTurn(ctx context.Context, ino lcfs.Ino) (end func(), err error) {
	for {
		w.mu.Lock()
		earlier := w.turns.list(ino)
		if len(earlier) == 0 {
			defer w.mu.Unlock()
			return w.turns.begin(ino), nil
		}
		w.mu.Unlock()
		if err := awaitSteps(ctx, earlier); err != nil {
			return nil, err
		}
	}
}

// joinIndexUsers keeps the shared lock l only if an earlier user of this mount is still there after
// the grant. Otherwise another mount may have come between the two.
func (h *heldLocks) joinIndexUsers(ctx context.Context, l locks.Lock) (Attr, error) {
	a, err := h.lockAndStat(ctx, l, false)
	if self, others := h.findIndexUsers(l); self && !others {
		h.releaseUnknownLock(ctx, l)
		return Attr{}, lcfs.E("lock", lcfs.Locked, nil)
	}
	return a, err
}

// claimIndex gets the shared lock l by way of an exclusive one.
func (h *heldLocks) claimIndex(ctx context.Context, l locks.Lock) (a Attr, err error) {
	exclusive := l
	exclusive.Write = true
	if _, err = h.lockAndStat(ctx, exclusive, false); err == nil {
		a, err = h.lockAndStat(ctx, l, false)
	}
	if self, _ := h.findIndexUsers(l); self && err != nil {
		h.releaseUnknownLock(ctx, l)
	}
	return a, err
}

// releaseUnknownLock releases a lock of which no program knows.
func (h *heldLocks) releaseUnknownLock(ctx context.Context, l locks.Lock) {
	ctx, endShield := interrupt.Shield(ctx)
	defer endShield()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.giveBack(ctx, l)
}

// noteIndexRefusal explains SQLite's message in the log, if no program of this mount has the index.
func (v *Volume) noteIndexRefusal(l locks.Lock) {
	if _, others := v.findIndexUsers(l); others {
		return
	}
	now, isDue := time.Now(), false
	v.walIndexes.updateFile(l.Ino, func(f *knownFile) {
		f.isIndex = true
		if f.refusedSince.IsZero() {
			f.refusedSince = now
		}
		isDue = now.Sub(f.refusedSince) >= explainRefusalAfter && now.Sub(f.explainedAt) >= explainRefusalEvery
		if isDue {
			f.explainedAt = now
		}
	})
	if isDue {
		v.log.Warn("another mount has this SQLite database open in WAL mode, so SQLite here waits for 10 s and "+
			"then says 'locking protocol'; close the database there, or use journal_mode=delete",
			"pid", l.PID, "ino", l.Ino)
	}
}
