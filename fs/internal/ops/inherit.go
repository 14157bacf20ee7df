package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
)

// ShareLocks makes v record its locks in shared, and takes over the locks of the previous process,
// if there was one. Call it before any other use of v.
func ShareLocks(v *Volume, shared *handover.Memory) { v.heldLocks.table.inherit(shared) }

// KeepPromises begins to keep the promises of the previous process.
func KeepPromises(v *Volume, promises []*metadata.Promise) {
	for _, p := range promises {
		go v.keep(p)
	}
}

// InheritOpens takes over the rest of what the previous process knew of its open files. Call it
// after each Reopen, and before the session says hello.
func InheritOpens(v *Volume) {
	held := metadata.InheritOpens(v.names, func(ino lcfs.Ino) bool { return v.data.PendingBytes(ino) > 0 })
	if len(held) == 0 {
		return
	}
	go func() {
		_ = v.data.WriteOut(v.running, held...) // the programs of a file learn of a loss
		for _, ino := range held {
			v.letGo(ino)
		}
	}()
}

// Settled returns a channel that is closed once the notes of inherited requests are final. It is
// nil if they are.
func Settled(v *Volume) <-chan struct{} { return metadata.Inherited(v.names) }

// Reopen opens a file that the previous process had open, without a request to the masters. It
// fills in f.Heard. Call it before the session says hello. The file needs a Release.
func Reopen(v *Volume, f *File) {
	metadata.Reopen(v.names, f.Ino, f.FID)
	f.Heard, f.late = v.losses.Reopen(f.Ino), &lateProject{}
}

// ReopenDir opens a directory that the previous process had open. It needs a CloseDir.
func ReopenDir(v *Volume, ino lcfs.Ino) File { return File{Ino: ino, Heard: v.losses.Reopen(ino)} }

// made reports whether the previous process has made the change of this request, and to which
// inode. The operation then answers from the present state.
func made(ctx context.Context) (lcfs.Ino, bool) { return handover.NoteOf(ctx).Change() }

// completes says that tx makes the change that the request must not repeat.
func completes(ctx context.Context, tx *metadata.Tx, n *metadata.Node) {
	metadata.Completes(tx, handover.NoteOf(ctx), n.Rec.Ino)
}

// openMade answers a request to create and open a file that the previous process has created.
func (v *Volume) openMade(ctx context.Context, ino lcfs.Ino, appends bool) (a Attr, f File, err error) {
	if err := v.names.Open(ctx, ino); err != nil {
		return a, f, err
	}
	a.Inode = meta.Inode{Ino: ino}
	f, err = v.file(ctx, &a, appends)
	return a, f, err
}

// The words of a handover.Lock.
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

// spareLocks is how many records of locks may be outdated, beyond one for each lock.
const spareLocks = 64

// lockTable is the table of this mount's locks, with a record for each change. A lock is recorded
// after it was granted, and its release before the masters hear of it. So the next process never
// claims a lock that another mount may have. Guarded by heldLocks.mu.
type lockTable struct {
	*locks.Table
	shared  *handover.Memory
	records []handover.Record // oldest first
	held    int               // number of locks at the last compact
}

func (t *lockTable) inherit(shared *handover.Memory) {
	t.shared, t.records = shared, shared.Inherited(handover.Lock)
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
	}
}

// Put adds a lock that the masters have granted.
func (t *lockTable) Put(l locks.Lock) {
	t.Table.Put(l)
	t.changed(l, 0)
}

// Unlock releases locks.
func (t *lockTable) Unlock(l locks.Lock) {
	t.Table.Unlock(l)
	t.changed(l, lockReleased)
}

// Ask takes a lock if it is free, and otherwise returns why not.
func (t *lockTable) Ask(l locks.Lock) lcfs.Kind {
	kind := t.Table.Ask(locks.Request{Lock: l})[0].Kind
	if kind == 0 {
		t.changed(l, 0)
	} else if l.Flock && !t.Has(l) { // a failed flock(2) drops the owner's earlier lock
		t.changed(l, lockReleased)
	}
	return kind
}

// clear forgets all locks.
func (t *lockTable) clear() {
	t.Table = locks.New()
	t.compact()
}

func (t *lockTable) changed(l locks.Lock, flags uint64) {
	if t.shared == nil {
		return
	}
	if t.record(l, flags); len(t.records) > 2*t.held+spareLocks {
		t.compact()
	}
}

func (t *lockTable) record(l locks.Lock, flags uint64) {
	flags |= handover.Flag(l.Flock)*lockFlock | handover.Flag(l.Write)*lockWrite
	t.records = append(t.records, t.shared.Put(handover.Lock, nil, uint64(l.Ino), l.ID, uint64(l.Off), uint64(l.Len),
		uint64(l.PID), flags))
}

// compact records the present locks, and drops the earlier records. It begins with the oldest, so
// that no lock outlives the record of its release.
func (t *lockTable) compact() {
	old := len(t.records)
	for _, l := range t.Held() {
		t.record(l, 0)
	}
	for i := range old {
		t.records[i].Drop()
	}
	t.records = append(t.records[:0], t.records[old:]...)
	t.held = len(t.records)
}
