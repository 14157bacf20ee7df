package locks

import (
	"maps"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// Bounds on the work of one call.
const (
	// maxSearch is how many locks and requests the search for a deadlock examines. Linux gives up
	// after ten.
	maxSearch = 4096
	// maxDowngrades is how many waiting requests one call grants that turn a write lock into a read
	// lock. Each makes it examine the queue again.
	maxDowngrades = 16
	// Awaited examines so many locks for each file, and for each request.
	stepsOfFile, stepsOfRequest = 256, 16
)

// waiting has the requests of one session that wait.
type waiting struct {
	count    int
	byNumber map[uint64]*Request
	byOwner  map[uint64][]*Request // only those of fcntl(2)
}

// countWaits returns how many requests of a session wait.
func (t *Table) countWaits(sid lcfs.SessionID) int {
	if w := t.waits[sid]; w != nil {
		return w.count
	}
	return 0
}

// beginWait queues a request on its file.
func (t *Table) beginWait(f *file, r Request) {
	w := t.waits[r.SID]
	if w == nil {
		w = &waiting{byNumber: map[uint64]*Request{}, byOwner: map[uint64][]*Request{}}
		t.waits[r.SID] = w
	}
	f.waits = append(f.waits, &r)
	w.count++
	w.byNumber[r.Number] = &r
	if !r.Flock {
		w.byOwner[r.ID] = append(w.byOwner[r.ID], &r)
	}
	t.countSessionUse(r.SID, r.File(), 1)
}

// endWait undoes beginWait, except that the caller takes the request out of its file's queue.
func (t *Table) endWait(r *Request) {
	w := t.waits[r.SID]
	delete(w.byNumber, r.Number)
	if w.byOwner[r.ID] = removeRequest(w.byOwner[r.ID], r); len(w.byOwner[r.ID]) == 0 {
		delete(w.byOwner, r.ID)
	}
	if w.count--; w.count == 0 {
		delete(t.waits, r.SID)
	}
	t.countSessionUse(r.SID, r.File(), -1)
}

func removeRequest(list []*Request, r *Request) []*Request {
	if i := slices.Index(list, r); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// Cancel removes a waiting request. If the request no longer waits, an earlier call has returned
// its answer.
func (t *Table) Cancel(sid lcfs.SessionID, number uint64) []Answer {
	w := t.waits[sid]
	if w == nil || w.byNumber[number] == nil {
		return nil
	}
	r := w.byNumber[number]
	f := t.files[r.File()]
	f.waits = removeRequest(f.waits, r)
	t.endWait(r)
	t.dropFileIfUnused(r.File())
	return []Answer{{sid, number, lcfs.Interrupted}}
}

// retryDeferredRequests decides the requests that have waited while a file's locks were not known.
func (t *Table) retryDeferredRequests(id File) (answers []Answer) {
	f := t.files[id]
	early := f.waits
	f.waits = nil
	for _, r := range early {
		t.endWait(r)
		answers = append(answers, t.Ask(*r)...)
	}
	t.dropFileIfUnused(id)
	return answers
}

// grantWaiting grants the waiting requests on a file that no longer have a conflict.
func (t *Table) grantWaiting(id File) (answers []Answer) {
	f := t.files[id]
	if t.Closed || f == nil || f.lease != nil {
		return nil
	}
	for i, downgrades := 0, 0; i < len(f.waits); {
		r := f.waits[i]
		if f.index.findConflict(&r.Lock) != nil {
			i++
			continue
		}
		f.waits = slices.Delete(f.waits, i, i+1)
		t.endWait(r)
		if f.isDowngrade(&r.Lock) {
			if downgrades++; downgrades > maxDowngrades {
				answers = append(answers, Answer{r.SID, r.Number, lcfs.NoLocks})
				continue
			}
			i = 0 // that may unblock earlier requests
		}
		t.Put(r.Lock)
		answers = append(answers, Answer{r.SID, r.Number, 0})
	}
	return answers
}

// isDowngrade reports whether l would turn a write lock of its owner into a read lock.
func (f *file) isDowngrade(l *Lock) bool {
	m := f.held[l.Owner]
	return !l.Write && m != nil &&
		slices.ContainsFunc(m.Touching(l.Range), func(it ranges.Item[value]) bool { return it.Value.write })
}

// isDeadlock reports whether the owners of locks that conflict with r wait, directly or not, for
// its owner.
func (t *Table) isDeadlock(r *Request) (found bool) {
	if len(t.waits) == 0 {
		return false
	}
	seen, todo, steps := map[Owner]bool{}, []*Request{r}, maxSearch
	var w *Request
	s := search{steps: &steps,
		skip: func(of *Owner, alone bool) bool { return alone && (*of == w.Owner || seen[*of]) },
		found: func(l *Lock) bool {
			found, seen[l.Owner] = l.Owner == r.Owner, true
			if its := t.waits[l.SID]; its != nil {
				todo = append(todo, its.byOwner[l.ID]...)
			}
			return !found
		}}
	for more := true; more && len(todo) > 0 && steps > 0; steps-- {
		w, todo = todo[0], todo[1:]
		more = t.files[w.File()].index.visitConflicts(&w.Lock, &s)
	}
	return found
}

// Waiting reports whether any request waits.
func (t *Table) Waiting() bool { return len(t.waits) > 0 }

// Awaited lists the sessions that hold a lock for which a request waits. On a file with very many
// locks, it may list the other holders, too.
func (t *Table) Awaited() []lcfs.SessionID {
	files := map[*file]bool{}
	for _, w := range t.waits {
		for _, r := range w.byNumber {
			files[t.files[r.File()]] = true
		}
	}
	awaited := map[lcfs.SessionID]bool{}
	for f := range files {
		f.collectAwaitedSessions(awaited)
	}
	return slices.Collect(maps.Keys(awaited))
}

// collectAwaitedSessions adds the sessions for which the file's requests wait. If the search takes
// too long, it adds all sessions with locks on the file.
func (f *file) collectAwaitedSessions(awaited map[lcfs.SessionID]bool) {
	steps := stepsOfFile + stepsOfRequest*len(f.waits)
	for _, r := range f.waits {
		if !f.index.visitConflicts(&r.Lock, &search{steps: &steps,
			skip:  func(of *Owner, alone bool) bool { return awaited[of.SID] || alone && *of == r.Owner },
			found: func(l *Lock) bool { awaited[l.SID] = true; return true }}) {
			for o := range f.held {
				awaited[o.SID] = true
			}
			return
		}
	}
}

// List returns the first locks on a file, and the first requests that wait for one, at most limit
// of each. more says that there are further ones.
func (t *Table) List(id File, limit int) (held, waiting []Lock, more bool) {
	f := t.files[id]
	if f == nil {
		return nil, nil, false
	}
	steps := math.MaxInt
	f.index.visitConflicts(&Lock{Range: lcfs.Range{Len: End}, Write: true}, &search{steps: &steps,
		skip: func(*Owner, bool) bool { return false },
		found: func(l *Lock) bool {
			held = append(held, *l)
			return len(held) <= limit
		}})
	for _, r := range f.waits {
		if r.Wait && len(waiting) <= limit {
			waiting = append(waiting, r.Lock)
		}
	}
	return held[:min(len(held), limit)], waiting[:min(len(waiting), limit)], max(len(held), len(waiting)) > limit
}
