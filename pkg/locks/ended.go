package locks

import (
	"math"
	"slices"

	"lcfs/pkg/lcfs"
)

// Limits for the memory of ended sessions. Beyond them, a Table forgets the oldest sessions.
const (
	maxEndedLocks    = 2 * MaxHeld
	maxEndedSessions = 4096
)

// endedLocks has the locks of ended sessions that no other session has wanted since. The zero value
// is empty.
type endedLocks struct {
	table    *Table
	sessions []lcfs.SessionID // oldest first; the table may have forgotten some of them
}

// End releases the locks of a session that has ended without its mount's consent, and remembers
// them for Regain.
func (t *Table) End(sid lcfs.SessionID) []Answer {
	if held := t.HeldBy(sid); len(held) > 0 {
		t.ended.addSession(sid, held)
	}
	return t.Replace(sid, nil)
}

// Release releases the locks of a session for good.
func (t *Table) Release(sid lcfs.SessionID) []Answer {
	t.ended.forgetSession(sid)
	return t.Replace(sid, nil)
}

// Regain returns those of the wanted locks that a mount has held without a break, as far as any
// other session can tell. old is the mount's ended session, and the locks name its next one. The
// caller must pass the result to Replace before any other call. If the mount does not hear of the
// result, it may ask again.
func (t *Table) Regain(old lcfs.SessionID, wanted []Lock) []Lock {
	isLost := map[File]bool{}
	for _, l := range wanted {
		isKept := t.ended.hasFile(old, l.File()) || t.in[l.SID][l.File()] > 0
		_, conflicts := t.Test(l) // after a downgrade whose answer the mount has missed
		if !isKept || conflicts {
			isLost[l.File()] = true
		}
	}
	t.ended.forgetSession(old)
	return slices.DeleteFunc(slices.Clone(wanted), func(l Lock) bool { return isLost[l.File()] })
}

func (e *endedLocks) addSession(sid lcfs.SessionID, held []Lock) {
	if e.table == nil {
		e.table = New()
	}
	e.sessions = slices.DeleteFunc(e.sessions, func(s lcfs.SessionID) bool { return e.table.held[s] == 0 })
	count := len(held)
	for _, n := range e.table.held {
		count += n
	}
	for len(e.sessions) > 0 && (count > maxEndedLocks || len(e.sessions) >= maxEndedSessions) {
		count -= e.table.held[e.sessions[0]]
		e.forgetSession(e.sessions[0])
		e.sessions = e.sessions[1:]
	}
	e.sessions = append(e.sessions, sid)
	for _, l := range held {
		e.table.Put(l)
	}
}

func (e *endedLocks) forgetSession(sid lcfs.SessionID) {
	if e.table != nil {
		e.table.Replace(sid, nil)
	}
}

func (e *endedLocks) hasFile(sid lcfs.SessionID, id File) bool {
	return e.table != nil && e.table.in[sid][id] > 0
}

// findFile returns nil if no ended session has locks on a file.
func (e *endedLocks) findFile(id File) *file {
	if e.table == nil {
		return nil
	}
	return e.table.files[id]
}

// forgetConflicts is called when an owner gets l, or learns that l is free. Each other session with
// a lock in the way loses all its locks on that file.
func (e *endedLocks) forgetConflicts(l Lock) {
	id := l.File()
	f := e.findFile(id)
	if f == nil {
		return
	}
	losers, steps := map[lcfs.SessionID]bool{}, math.MaxInt
	f.index.visitConflicts(&l, &search{steps: &steps,
		skip:  func(of *Owner, _ bool) bool { return losers[of.SID] || of.SID == l.SID },
		found: func(other *Lock) bool { losers[other.SID] = true; return true }})
	if len(losers) == 0 {
		return
	}
	for o := range f.held {
		if losers[o.SID] {
			e.table.removeRange(id, o, lcfs.Range{Len: End})
		}
	}
	e.table.dropFileIfUnused(id)
}
