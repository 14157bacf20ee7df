package locks

import (
	"maps"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// Limits for one session. Masters of all releases accept a hello with MaxHeld locks.
const (
	MaxHeld  = 1 << 17 // locks
	MaxWaits = 1 << 14 // requests that wait
)

// End is the offset behind every lock. A lock "to the end of the file" ends here.
const End = math.MaxInt64

// Owner is a program, or an open file, of a session.
type Owner struct {
	SID lcfs.SessionID
	ID  uint64
}

// Lock is a lock that is held or requested.
type Lock struct {
	Ino   lcfs.Ino
	Flock bool // of flock(2), else of fcntl(2); the two kinds never conflict
	Owner
	PID uint32
	lcfs.Range
	Write bool // exclusive: no other owner may have a lock there
}

// Request asks for a lock.
type Request struct {
	Lock
	Number uint64 // unique among the requests of its session
	Wait   bool
	// Test requests no lock, only an answer of kind 0 as soon as Table.Test knows the file's locks.
	Test bool
}

// Answer is the answer to a Request.
type Answer struct {
	SID    lcfs.SessionID
	Number uint64
	Kind   lcfs.Kind // 0 if granted; else Locked, Deadlock, NoLocks or Interrupted
}

// value is the lock that an owner has on a range.
type value struct {
	write bool
	pid   uint32
}

func (v value) Slice(int64, int64) value { return v }

// file has the locks and the waiting requests of one file.
type file struct {
	held  map[Owner]*ranges.Map[value]
	index index      // of all locks in held
	waits []*Request // in their order
	lease *lease     // nil: the table decides
}

// Table holds the locks of any number of sessions. Not safe for concurrent use.
type Table struct {
	Closed bool // no request is decided; Open ends this
	files  map[File]*file
	held   map[lcfs.SessionID]int
	waits  map[lcfs.SessionID]*waiting
	// For each session and file, the number of owners with locks plus waiting requests. With
	// thousands of sessions, an operation of one session must not scan all files.
	in    map[lcfs.SessionID]map[File]int
	ended endedLocks
}

// New makes an empty table.
func New() *Table {
	return &Table{files: map[File]*file{}, held: map[lcfs.SessionID]int{},
		waits: map[lcfs.SessionID]*waiting{}, in: map[lcfs.SessionID]map[File]int{}}
}

// countSessionUse changes a session's number of owners and requests in a file.
func (t *Table) countSessionUse(sid lcfs.SessionID, id File, more int) {
	files := t.in[sid]
	if files == nil {
		files = map[File]int{}
		t.in[sid] = files
	}
	if files[id] += more; files[id] == 0 {
		delete(files, id)
	}
	if len(files) == 0 {
		delete(t.in, sid)
	}
}

func (t *Table) findOrAddFile(id File) *file {
	f := t.files[id]
	if f == nil {
		f = &file{held: map[Owner]*ranges.Map[value]{}}
		t.files[id] = f
	}
	return f
}

func (t *Table) dropFileIfUnused(id File) {
	if f := t.files[id]; f != nil && len(f.held) == 0 && len(f.waits) == 0 {
		delete(t.files, id)
	}
}

// Ask requests a lock. The request's answer is in the result, or in that of a later call.
func (t *Table) Ask(r Request) []Answer {
	id, f := r.File(), t.findOrAddFile(r.File())
	defer t.dropFileIfUnused(id)
	var others []Answer
	decides := !t.Closed && f.lease == nil
	if r.Test && f.lease == nil {
		t.ended.forgetConflicts(r.Lock)
		return []Answer{{r.SID, r.Number, 0}}
	}
	if r.Flock && decides && f.held[r.Owner] != nil {
		if f.held[r.Owner].All()[0].Value.write == r.Write {
			return []Answer{{r.SID, r.Number, 0}}
		}
		// flock converts a lock in two steps: otherwise two owners that upgrade would deadlock
		others = t.Unlock(r.Lock)
		f = t.findOrAddFile(id)
	}
	answer := func(k lcfs.Kind) []Answer { return append(others, Answer{r.SID, r.Number, k}) }
	switch {
	case t.held[r.SID] >= MaxHeld:
		return answer(lcfs.NoLocks)
	case decides && f.index.findConflict(&r.Lock) == nil:
		downgrades := f.isDowngrade(&r.Lock)
		t.Put(r.Lock)
		if downgrades {
			return append(answer(0), t.grantWaiting(id)...)
		}
		return answer(0)
	case decides && !r.Wait:
		return answer(lcfs.Locked)
	case t.countWaits(r.SID) >= MaxWaits:
		return answer(lcfs.NoLocks)
	case decides && !r.Flock && t.isDeadlock(&r):
		return answer(lcfs.Deadlock)
	}
	t.beginWait(f, r)
	return others
}

// Put records a lock that its owner holds already, without checking for conflicts.
func (t *Table) Put(l Lock) {
	t.ended.forgetConflicts(l)
	id, f := l.File(), t.findOrAddFile(l.File())
	m := f.held[l.Owner]
	if m == nil {
		m = &ranges.Map[value]{}
		f.held[l.Owner] = m
		t.countSessionUse(l.SID, id, 1)
	}
	r, v := l.Range, value{l.Write, l.PID}
	for _, at := range []int64{r.Off - 1, r.End()} { // merge with adjacent and overlapping locks
		if side := m.Touching(lcfs.Range{Off: at, Len: 1}); len(side) > 0 && side[0].Value == v {
			off := min(r.Off, side[0].Off)
			r = lcfs.Range{Off: off, Len: max(r.End(), side[0].End()) - off}
		}
	}
	t.editOwnerLocks(id, l.Owner, r, func() { m.Put(r, v) })
}

// editOwnerLocks calls edit, which changes the locks of an owner within r, and updates the index
// and the counts. It removes an owner that has no locks left.
func (t *Table) editOwnerLocks(id File, o Owner, r lcfs.Range, edit func()) {
	f := t.files[id]
	m := f.held[o]
	before, off, end := m.Len(), r.Off, r.End()
	for _, it := range m.Touching(r) {
		off, end = min(off, it.Off), max(end, it.End())
		f.index.remove(lockOf(id, o, it))
	}
	edit()
	for _, it := range m.Touching(lcfs.Range{Off: off, Len: end - off}) {
		f.index.add(lockOf(id, o, it))
	}
	if t.held[o.SID] += m.Len() - before; t.held[o.SID] == 0 {
		delete(t.held, o.SID)
	}
	if m.Len() == 0 {
		delete(f.held, o)
		t.countSessionUse(o.SID, id, -1)
	}
}

// removeRange removes r from the locks of an owner that has some on the file.
func (t *Table) removeRange(id File, o Owner, r lcfs.Range) {
	t.editOwnerLocks(id, o, r, func() { t.files[id].held[o].Cut(r) })
}

// Splits reports whether an Unlock of l would make two locks out of one.
func (t *Table) Splits(l Lock) bool {
	own, found := t.Own(l)
	return found && own.Off < l.Off && own.End() > l.End()
}

// MayUnlock reports whether an Unlock of l keeps the session within MaxHeld.
func (t *Table) MayUnlock(l Lock) bool { return t.held[l.SID] < MaxHeld || !t.Splits(l) }

// Count returns how many locks the owner of l has on the file of l.
func (t *Table) Count(l Lock) int {
	if f := t.files[l.File()]; f != nil && f.held[l.Owner] != nil {
		return f.held[l.Owner].Len()
	}
	return 0
}

// Unlock removes a range from an owner's locks. It checks no limit; see MayUnlock.
func (t *Table) Unlock(l Lock) []Answer {
	id := l.File()
	f := t.files[id]
	if f == nil || f.lease != nil || f.held[l.Owner] == nil {
		return nil
	}
	t.removeRange(id, l.Owner, l.Range)
	defer t.dropFileIfUnused(id)
	return t.grantWaiting(id)
}

// Replace sets all locks of a session, ends its leases, and drops its waiting requests. The mount
// sends its unanswered requests again.
func (t *Table) Replace(sid lcfs.SessionID, held []Lock) (answers []Answer) {
	before, leased := maps.Clone(t.in[sid]), map[File]bool{}
	for id := range before {
		f := t.files[id]
		if f.lease != nil && f.lease.sid == sid {
			f.lease, leased[id] = nil, true
		}
		for o := range f.held {
			if o.SID == sid {
				t.removeRange(id, o, lcfs.Range{Len: End})
			}
		}
		f.waits = slices.DeleteFunc(f.waits, func(r *Request) bool { return r.SID == sid })
	}
	delete(t.in, sid)
	delete(t.waits, sid)
	for _, l := range held {
		t.Put(l)
	}
	for id := range before {
		if leased[id] {
			answers = append(answers, t.retryDeferredRequests(id)...)
		}
		answers = append(answers, t.grantWaiting(id)...)
		t.dropFileIfUnused(id)
	}
	return answers
}

// Open starts granting locks. Call it once all held locks are known.
func (t *Table) Open() (answers []Answer) {
	t.Closed = false
	for id := range t.files {
		answers = append(answers, t.retryDeferredRequests(id)...)
	}
	return answers
}

// Test returns the first lock that conflicts with l.
func (t *Table) Test(l Lock) (other Lock, found bool) {
	if f := t.files[l.File()]; f != nil {
		if first := f.index.findConflict(&l); first != nil {
			return *first, true
		}
	}
	return other, false
}

// Held returns all locks, session by session and file by file.
func (t *Table) Held() (list []Lock) {
	for sid := range t.in {
		list = append(list, t.HeldBy(sid)...)
	}
	return list
}

// HeldBy returns the locks of one session.
func (t *Table) HeldBy(sid lcfs.SessionID) (list []Lock) {
	for id := range t.in[sid] {
		for o, m := range t.files[id].held {
			if o.SID == sid {
				list = appendLocks(list, id, o, m)
			}
		}
	}
	return list
}

func appendLocks(list []Lock, id File, o Owner, m *ranges.Map[value]) []Lock {
	for _, it := range m.All() {
		list = append(list, lockOf(id, o, it))
	}
	return list
}

func lockOf(id File, o Owner, it ranges.Item[value]) Lock {
	return Lock{Ino: id.Ino, Flock: id.Flock, Owner: o, PID: it.Value.pid, Range: it.Range, Write: it.Value.write}
}

// Has reports whether the owner of l has any lock in its range.
func (t *Table) Has(l Lock) bool {
	_, found := t.Own(l)
	return found
}

// Own returns the first lock that the owner of l has in its range.
func (t *Table) Own(l Lock) (own Lock, found bool) {
	f := t.files[l.File()]
	if f == nil || f.held[l.Owner] == nil {
		return own, false
	}
	held := f.held[l.Owner].Touching(l.Range)
	if len(held) == 0 {
		return own, false
	}
	l.Range, l.PID, l.Write = held[0].Range, held[0].Value.pid, held[0].Value.write
	return l, true
}

// Any reports whether an inode has a lock of fcntl(2) or flock(2), or a waiting request.
func (t *Table) Any(ino lcfs.Ino) bool {
	return t.files[File{ino, false}] != nil || t.files[File{ino, true}] != nil
}
