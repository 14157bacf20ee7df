package locks

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// Limits for one session.
const (
	MaxHeld  = 1 << 16 // locks
	MaxWaits = 1 << 13 // requests that wait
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
	waits []Request // in their order
	lease *lease    // nil: the table decides
}

// Table holds the locks of any number of sessions. Not safe for concurrent use.
type Table struct {
	Closed bool // no request is decided; Open ends this
	files  map[File]*file
	held   map[lcfs.SessionID]int
	waits  map[lcfs.SessionID]int
	// For each session and file, the number of owners with locks plus waiting requests. With
	// thousands of sessions, an operation of one session must not scan all files.
	in map[lcfs.SessionID]map[File]int
}

// New makes an empty table.
func New() *Table {
	return &Table{files: map[File]*file{}, held: map[lcfs.SessionID]int{}, waits: map[lcfs.SessionID]int{},
		in: map[lcfs.SessionID]map[File]int{}}
}

// count changes a session's number of owners and requests in a file.
func (t *Table) count(sid lcfs.SessionID, id File, more int) {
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

func (t *Table) of(id File) *file {
	f := t.files[id]
	if f == nil {
		f = &file{held: map[Owner]*ranges.Map[value]{}}
		t.files[id] = f
	}
	return f
}

func (t *Table) tidy(id File) {
	if f := t.files[id]; f != nil && len(f.held) == 0 && len(f.waits) == 0 {
		delete(t.files, id)
	}
}

// Ask requests a lock. The request's answer is in the result, or in that of a later call.
func (t *Table) Ask(r Request) []Answer {
	id, f := r.File(), t.of(r.File())
	defer t.tidy(id)
	var others []Answer
	decides := !t.Closed && f.lease == nil
	if r.Test && f.lease == nil {
		return []Answer{{r.SID, r.Number, 0}}
	}
	if r.Flock && decides && f.held[r.Owner] != nil {
		if f.held[r.Owner].All()[0].Value.write == r.Write {
			return []Answer{{r.SID, r.Number, 0}}
		}
		// flock converts a lock in two steps: otherwise two owners that upgrade would deadlock
		others = t.Unlock(r.Lock)
		f = t.of(id)
	}
	answer := func(k lcfs.Kind) []Answer { return append(others, Answer{r.SID, r.Number, k}) }
	switch {
	case t.held[r.SID] >= MaxHeld || t.waits[r.SID] >= MaxWaits:
		return answer(lcfs.NoLocks)
	case decides && len(f.conflicts(&r.Lock)) == 0:
		t.Put(r.Lock)
		// a downgrade may unblock waiting requests
		return append(answer(0), t.grantWaiting(id)...)
	case decides && !r.Wait:
		return answer(lcfs.Locked)
	case decides && !r.Flock && t.isDeadlock(&r):
		return answer(lcfs.Deadlock)
	}
	f.waits = append(f.waits, r)
	t.waits[r.SID]++
	t.count(r.SID, id, 1)
	return others
}

// Put records a lock that its owner holds already, without checking for conflicts.
func (t *Table) Put(l Lock) {
	f := t.of(l.File())
	m := f.held[l.Owner]
	if m == nil {
		m = &ranges.Map[value]{}
		f.held[l.Owner] = m
		t.count(l.SID, l.File(), 1)
	}
	before, v := m.Len(), value{l.Write, l.PID}
	r := l.Range
	for _, at := range []int64{r.Off - 1, r.End()} { // merge with adjacent and overlapping locks
		if side := m.Touching(lcfs.Range{Off: at, Len: 1}); len(side) > 0 && side[0].Value == v {
			off := min(r.Off, side[0].Off)
			r = lcfs.Range{Off: off, Len: max(r.End(), side[0].End()) - off}
		}
	}
	m.Put(r, v)
	t.held[l.SID] += m.Len() - before
}

// Unlock removes a range from an owner's locks.
func (t *Table) Unlock(l Lock) []Answer {
	id := l.File()
	f := t.files[id]
	if f == nil || f.lease != nil || f.held[l.Owner] == nil {
		return nil
	}
	m := f.held[l.Owner]
	before := m.Len()
	m.Cut(l.Range)
	if t.held[l.SID] += m.Len() - before; t.held[l.SID] == 0 {
		delete(t.held, l.SID)
	}
	if m.Len() == 0 {
		delete(f.held, l.Owner)
		t.count(l.SID, id, -1)
	}
	defer t.tidy(id)
	return t.grantWaiting(id)
}

// Cancel removes a waiting request. If the request no longer waits, an earlier call has returned
// its answer.
func (t *Table) Cancel(sid lcfs.SessionID, number uint64) []Answer {
	for id := range t.in[sid] {
		f := t.files[id]
		for i := range f.waits {
			if w := &f.waits[i]; w.SID == sid && w.Number == number {
				f.waits = slices.Delete(f.waits, i, i+1)
				t.waited(sid, id)
				t.tidy(id)
				return []Answer{{sid, number, lcfs.Interrupted}}
			}
		}
	}
	return nil
}

func (t *Table) waited(sid lcfs.SessionID, id File) {
	t.count(sid, id, -1)
	if t.waits[sid]--; t.waits[sid] == 0 {
		delete(t.waits, sid)
	}
}

// Replace sets all locks of a session, ends its leases, and drops its waiting requests. The mount
// sends its unanswered requests again.
func (t *Table) Replace(sid lcfs.SessionID, held []Lock) (answers []Answer) {
	before, leased := t.in[sid], map[File]bool{}
	for id := range before {
		f := t.files[id]
		if f.lease != nil && f.lease.sid == sid {
			f.lease, leased[id] = nil, true
		}
		maps.DeleteFunc(f.held, func(o Owner, _ *ranges.Map[value]) bool { return o.SID == sid })
		f.waits = slices.DeleteFunc(f.waits, func(r Request) bool { return r.SID == sid })
	}
	delete(t.in, sid)
	delete(t.held, sid)
	delete(t.waits, sid)
	for _, l := range held {
		t.Put(l)
	}
	for id := range before {
		if leased[id] {
			answers = append(answers, t.askAgain(id)...)
		}
		answers = append(answers, t.grantWaiting(id)...)
		t.tidy(id)
	}
	return answers
}

// Open starts granting locks. Call it once all held locks are known.
func (t *Table) Open() (answers []Answer) {
	t.Closed = false
	for id := range t.files {
		answers = append(answers, t.askAgain(id)...)
	}
	return answers
}

// askAgain decides the requests that have waited while a file's locks were not known.
func (t *Table) askAgain(id File) (answers []Answer) {
	f := t.files[id]
	early := f.waits
	f.waits = nil
	for _, r := range early {
		t.waited(r.SID, id)
		answers = append(answers, t.Ask(r)...)
	}
	t.tidy(id)
	return answers
}

// grantWaiting grants the waiting requests on a file that no longer have a conflict.
func (t *Table) grantWaiting(id File) (answers []Answer) {
	f := t.files[id]
	if t.Closed || f == nil || f.lease != nil {
		return nil
	}
	for i := 0; i < len(f.waits); {
		r := f.waits[i]
		if len(f.conflicts(&r.Lock)) > 0 {
			i++
			continue
		}
		f.waits = slices.Delete(f.waits, i, i+1)
		t.waited(r.SID, id)
		t.Put(r.Lock)
		answers = append(answers, Answer{r.SID, r.Number, 0})
		i = 0 // a downgrade may unblock earlier requests
	}
	return answers
}

// conflicts returns the locks of other owners that conflict with l.
func (f *file) conflicts(l *Lock) (list []Lock) {
	for o, m := range f.held {
		if o == l.Owner {
			continue
		}
		for _, it := range m.Touching(l.Range) {
			if l.Write || it.Value.write {
				list = append(list, Lock{Ino: l.Ino, Flock: l.Flock, Owner: o, PID: it.Value.pid, Range: it.Range,
					Write: it.Value.write})
			}
		}
	}
	return list
}

// Test returns the first lock that conflicts with l.
func (t *Table) Test(l Lock) (other Lock, found bool) {
	f := t.files[l.File()]
	if f == nil {
		return other, false
	}
	list := f.conflicts(&l)
	if len(list) == 0 {
		return other, false
	}
	return slices.MinFunc(list, func(a, b Lock) int { return cmp.Compare(a.Off, b.Off) }), true
}

// isDeadlock reports whether the owners of locks that conflict with r wait, directly or not, for
// its owner.
func (t *Table) isDeadlock(r *Request) bool {
	seen := map[Owner]bool{}
	todo := []*Request{r}
	for len(todo) > 0 {
		w := todo[0]
		todo = todo[1:]
		for _, l := range t.files[w.File()].conflicts(&w.Lock) {
			if l.Owner == r.Owner {
				return true
			}
			if !seen[l.Owner] {
				seen[l.Owner] = true
				todo = append(todo, t.waitsOf(l.Owner)...)
			}
		}
	}
	return false
}

func (t *Table) waitsOf(o Owner) (list []*Request) {
	if t.waits[o.SID] == 0 {
		return nil
	}
	for id := range t.in[o.SID] {
		f := t.files[id]
		for i := range f.waits {
			if !id.Flock && f.waits[i].Owner == o {
				list = append(list, &f.waits[i])
			}
		}
	}
	return list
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
		list = append(list, Lock{Ino: id.Ino, Flock: id.Flock, Owner: o, PID: it.Value.pid, Range: it.Range,
			Write: it.Value.write})
	}
	return list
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

// Waiting reports whether any request waits.
func (t *Table) Waiting() bool { return len(t.waits) > 0 }

// Awaited lists the sessions that hold a lock for which a request waits.
func (t *Table) Awaited() (list []lcfs.SessionID) {
	files := map[File]bool{}
	for sid := range t.waits {
		for id := range t.in[sid] {
			files[id] = true
		}
	}
	for id := range files {
		f := t.files[id]
		for i := range f.waits {
			for _, l := range f.conflicts(&f.waits[i].Lock) {
				if !slices.Contains(list, l.SID) {
					list = append(list, l.SID)
				}
			}
		}
	}
	return list
}
