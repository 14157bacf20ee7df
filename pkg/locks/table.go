package locks

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

// How much one session may have.
const (
	MaxHeld  = 1 << 16 // locks
	MaxWaits = 1 << 13 // requests that wait
)

// End is the offset behind every lock: one to the end of the file reaches up to here.
const End = math.MaxInt64

// Owner is a program, or an open file, of a session.
type Owner struct {
	SID lcfs.SessionID
	ID  uint64
}

// Lock is one lock, or what somebody asks for.
type Lock struct {
	Ino   lcfs.Ino
	Flock bool // of flock(2); else of fcntl(2). The two know nothing of one another
	Owner
	PID uint32
	lcfs.Range
	Write bool // nobody else may have a lock there
}

// Request asks for a lock.
type Request struct {
	Lock
	Number uint64 // names it among those of its session
	Wait   bool
	// Test asks for no lock, only for an answer of kind 0 once Table.Test knows the file's locks.
	Test bool
}

// Answer is the answer to a Request.
type Answer struct {
	SID    lcfs.SessionID
	Number uint64
	Kind   lcfs.Kind // 0: it has the lock. Locked, Deadlock, NoLocks, Interrupted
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
	// Files in which each session has owners with locks, or requests that wait, and how many of
	// both: there may be thousands of sessions, and what one does must not cost a look at all.
	in map[lcfs.SessionID]map[File]int
}

// New makes an empty table.
func New() *Table {
	return &Table{files: map[File]*file{}, held: map[lcfs.SessionID]int{}, waits: map[lcfs.SessionID]int{},
		in: map[lcfs.SessionID]map[File]int{}}
}

// count notes that a session has more or less in a file.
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

// Ask requests a lock. Its answer is among those returned, or will be later.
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
		// another kind of lock is not swapped in one step: two who want that would wait for ever
		others = t.Unlock(r.Lock)
		f = t.of(id)
	}
	answer := func(k lcfs.Kind) []Answer { return append(others, Answer{r.SID, r.Number, k}) }
	switch {
	case t.held[r.SID] >= MaxHeld || t.waits[r.SID] >= MaxWaits:
		return answer(lcfs.NoLocks)
	case decides && len(f.conflicts(&r.Lock)) == 0:
		t.Put(r.Lock)
		// a weaker lock than before may let others in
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

// Put records a lock that its owner has already, whatever others have.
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
	for _, at := range []int64{r.Off - 1, r.End()} { // of neighbours and what reaches beyond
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

// Cancel removes a request that waits. If it does not wait any more, its answer has been returned.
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

// Replace sets all locks of a session, ends its leases, and drops its waiting requests: those that
// have no answer come again.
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

// Open begins to grant locks: all that are held are known now.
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

// grantWaiting grants those of a file's waiting requests that conflict with nothing any more.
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
		i = 0 // a weaker lock than before may let others in
	}
	return answers
}

// conflicts returns the locks of others that conflict with l.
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
	f := t.files[l.File()]
	return f != nil && f.held[l.Owner] != nil && len(f.held[l.Owner].Touching(l.Range)) > 0
}

// Any reports whether anybody has a lock of fcntl(2) or flock(2) on an inode.
func (t *Table) Any(ino lcfs.Ino) bool {
	return t.files[File{ino, false}] != nil || t.files[File{ino, true}] != nil
}

// Waiting reports whether anybody waits.
func (t *Table) Waiting() bool { return len(t.waits) > 0 }

// Awaited lists the sessions that have what somebody waits for.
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
