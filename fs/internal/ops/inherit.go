package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// ShareLocks makes v record its locks in shared, and takes over the locks of the previous process,
// if there was one. Call it before any other use of v.
func (v *Volume) ShareLocks(shared *handover.Memory) {
	v.heldLocks.table.inherit(shared, handover.Lock)
	v.lost.inherit(shared)
}

// KeepPromises begins to keep the promises of the previous process.
func (v *Volume) KeepPromises(promises []*metadata.Promise) {
	for _, p := range promises {
		go v.keepPromise(p)
	}
}

// InheritOpens takes over the rest of what the previous process knew of its open files. Call it
// after each Reopen, and before the session says hello.
func (v *Volume) InheritOpens() {
	held := v.db.InheritOpens(func(ino lcfs.Ino) bool { return v.data.PendingBytes(ino) > 0 })
	if len(held) == 0 {
		return
	}
	go func() {
		_ = v.data.WriteOut(v.running, held...) // the programs of a file learn of a loss
		for _, ino := range held {
			v.releaseHandle(ino)
		}
	}()
}

// Settled returns a channel that is closed once the notes of inherited requests are final. It is
// nil if they are.
func (v *Volume) Settled() <-chan struct{} { return v.db.TakeoverSettled() }

// Reopen opens a file that the previous process had open, without a request to the masters. It
// fills in f.Heard. Call it before the session says hello. The file needs a Release.
func (v *Volume) Reopen(f *File) {
	v.db.Reopen(f.Ino, f.FID)
	f.Heard, f.late = v.losses.Reopen(f.Ino), &lateProject{}
	v.truncated.add(f.Ino) // no record says whether it was
}

// OpenTime returns when a file was opened, in nanoseconds since 1970, or 0 if that is unknown.
func OpenTime(f File) int64 { return f.opened }

// SetOpenTime gives a reopened file its OpenTime back.
func SetOpenTime(f *File, at int64) { f.opened = at }

// AssumeWritten makes a reopened file count as written, because no record says whether it was.
func (v *Volume) AssumeWritten(f File) {
	v.losses.NoteChange(f.Ino)
	f.Heard.AssumeWritten()
}

// ReopenDir opens a directory that the previous process had open. It needs a CloseDir.
func (v *Volume) ReopenDir(ino lcfs.Ino) File { return File{Ino: ino, Heard: v.losses.Reopen(ino)} }

// inheritedChange reports whether the previous process has made the change of this request, and to
// which inode. The operation then answers from the present state.
func inheritedChange(ctx context.Context) (lcfs.Ino, bool) { return handover.NoteOf(ctx).Change() }

// completeRequest says that tx makes the change that the request must not repeat.
func completeRequest(ctx context.Context, tx *metadata.Tx, n *metadata.Node) {
	tx.CompleteRequest(handover.NoteOf(ctx), n.Rec.Ino)
}

// openInheritedCreate answers a request to create and open a file that the previous process has
// created.
func (v *Volume) openInheritedCreate(ctx context.Context, ino lcfs.Ino, appends bool) (a Attr, f File, err error) {
	if err := v.db.Open(ctx, ino); err != nil {
		return a, f, err
	}
	a.Inode = meta.Inode{Ino: ino}
	f, err = v.newFile(ctx, &a, appends)
	return a, f, err
}
