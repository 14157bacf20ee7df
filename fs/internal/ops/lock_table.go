package ops

import (
	"encoding/binary"

	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// The words of a handover.Lock. Its body is empty, or has the project and the user of the party.
const (
	lockIno = iota
	lockOwner
	lockOff
	lockLen
	lockPID
	lockFlags
)

// The bits of lockFlags.
const (
	lockFlock = 1 << iota
	lockWrite
	lockReleased
)

const partySize = 8 + 4 // bytes in the body of a handover.Lock

// mostGrowth is the most locks that one request adds: it may divide a lock of the other type.
const mostGrowth = 2

// spareLocks is how many records of locks may be outdated, beyond one for each lock.
const spareLocks = 64

// lockTable is the table of this mount's locks, with a record for each change. A lock is recorded
// after it was granted, and its release before the masters hear of it. So the next process never
// claims a lock that another mount may have. Guarded by its owner's mu.
type lockTable struct {
	*locks.Table
	shared  *handover.Memory
	kind    handover.Kind     // of the records
	records []handover.Record // oldest first
	held    int               // number of locks at the last compact
	pool    *shares.Pool      // has the locks, and mostGrowth for each request without an answer
	charges map[holding]charge

	countWrites func() uint64 // nil: charge.writesBefore stays 0
}

// holding names the locks of one owner on one file.
type holding struct {
	locks.File
	owner uint64
}

func fileAndOwnerOf(l *locks.Lock) holding { return holding{l.File(), l.ID} }

// charge is what the pool counts for a holding. The party that took the first lock pays.
type charge struct {
	party shares.Party
	locks int64
	// filedata.Data.CountWrites when the owner took its first lock; 0 if a takeover came since
	writesBefore uint64
}

func newLockTable() lockTable {
	return lockTable{Table: locks.New(), pool: shares.NewPool(locks.MaxHeld), charges: map[holding]charge{}}
}

// findPayer returns the party that pays if who adds to the locks of the owner of l.
func (t *lockTable) findPayer(l *locks.Lock, who shares.Party) shares.Party {
	if c, ok := t.charges[fileAndOwnerOf(l)]; ok {
		return c.party
	}
	return who
}

// updateCharge makes the pool count the locks that the owner of l has now. It returns the payer.
func (t *lockTable) updateCharge(l *locks.Lock, who shares.Party) shares.Party {
	key := fileAndOwnerOf(l)
	now := charge{t.findPayer(l, who), int64(t.Count(*l)), t.charges[key].writesBefore}
	if t.pool.Add(now.party, now.locks-t.charges[key].locks); now.locks == 0 {
		delete(t.charges, key)
	} else {
		t.charges[key] = now
	}
	return now.party
}

// MayUnlock reports whether the owner of l has room for the lock that an Unlock may split off.
func (t *lockTable) MayUnlock(l locks.Lock) bool {
	return !t.Splits(l) || t.pool.Fits(t.findPayer(&l, shares.Party{}), 1)
}

func (t *lockTable) inherit(shared *handover.Memory, kind handover.Kind) {
	t.shared, t.kind, t.records = shared, kind, shared.Inherited(kind)
	for _, r := range t.records {
		flags := r.Word(lockFlags)
		l := locks.Lock{Ino: lcfs.Ino(r.Word(lockIno)), Owner: locks.Owner{ID: r.Word(lockOwner)},
			Range: lcfs.Range{Off: int64(r.Word(lockOff)), Len: int64(r.Word(lockLen))},
			PID:   uint32(r.Word(lockPID)), Flock: flags&lockFlock != 0, Write: flags&lockWrite != 0}
		if flags&lockReleased != 0 {
			t.Table.Unlock(l)
		} else {
			t.Table.Put(l)
		}
		var who shares.Party
		if b := r.Body(); len(b) >= partySize {
			who.Project = lcfs.ProjectID(binary.BigEndian.Uint64(b))
			who.User = shares.User(binary.BigEndian.Uint32(b[8:]))
		}
		t.updateCharge(&l, who)
	}
}

// Put adds a lock that the masters have granted.
func (t *lockTable) Put(l locks.Lock, who shares.Party) {
	t.Table.Put(l)
	t.noteChange(l, 0, who)
}

// Unlock releases locks.
func (t *lockTable) Unlock(l locks.Lock) {
	t.Table.Unlock(l)
	t.noteChange(l, lockReleased, shares.Party{})
}

// Ask takes a lock if it is free, and otherwise returns why not.
func (t *lockTable) Ask(l locks.Lock, who shares.Party) lcfs.Kind {
	if !t.pool.Fits(t.findPayer(&l, who), mostGrowth) {
		return lcfs.NoLocks
	}
	kind := t.Table.Ask(locks.Request{Lock: l})[0].Kind
	if kind == 0 {
		t.noteChange(l, 0, who)
	} else if l.Flock && !t.Has(l) { // a failed flock(2) drops the owner's earlier lock
		t.noteChange(l, lockReleased, who)
	}
	return kind
}

// clear forgets all locks.
func (t *lockTable) clear() {
	t.Table = locks.New()
	for _, c := range t.charges {
		t.pool.Add(c.party, -c.locks)
	}
	clear(t.charges)
	t.compactRecords()
}

func (t *lockTable) noteChange(l locks.Lock, flags uint64, who shares.Party) {
	key := fileAndOwnerOf(&l)
	_, hadLock := t.charges[key]
	who = t.updateCharge(&l, who)
	if c, hasLock := t.charges[key]; hasLock && !hadLock && t.countWrites != nil {
		c.writesBefore = t.countWrites()
		t.charges[key] = c
	}
	if t.shared == nil {
		return
	}
	if t.appendRecord(l, flags, who); len(t.records) > 2*t.held+spareLocks {
		t.compactRecords()
	}
}

func (t *lockTable) appendRecord(l locks.Lock, flags uint64, who shares.Party) {
	flags |= handover.Flag(l.Flock)*lockFlock | handover.Flag(l.Write)*lockWrite
	var body [partySize]byte
	binary.BigEndian.PutUint64(body[:], uint64(who.Project))
	binary.BigEndian.PutUint32(body[8:], uint32(who.User))
	t.records = append(t.records, t.shared.Put(t.kind, body[:], uint64(l.Ino), l.ID, uint64(l.Off),
		uint64(l.Len), uint64(l.PID), flags))
}

// compactRecords records the present locks, and drops the earlier records. It begins with the
// oldest, so that no lock outlives the record of its release.
func (t *lockTable) compactRecords() {
	old := len(t.records)
	for _, l := range t.Held() {
		t.appendRecord(l, 0, t.charges[fileAndOwnerOf(&l)].party)
	}
	for i := range old {
		t.records[i].Drop()
	}
	t.records = append(t.records[:0], t.records[old:]...)
	t.held = len(t.records)
}
