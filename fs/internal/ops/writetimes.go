package ops

import (
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

const justTold = time.Second

// WriteTimes gives ExtentStore the times of uncommitted writes, because commits may come in another
// order than the writes. New initialises it.
type WriteTimes struct{ data uncommitted }

// lastWrite returns the time of the last write to a file, even if that write is uncommitted. mtime
// is 0 if the record has a newer time. pending is false if the file has no uncommitted data.
func (w *WriteTimes) lastWrite(ino lcfs.Ino) (mtime int64, pending bool) {
	if w.data == nil {
		return 0, false
	}
	_, mtime, pending = w.data.PendingAttrs(ino)
	return mtime, pending
}

// mtimeForCommit returns the mtime that a commit gives a file, or 0 to leave it unchanged.
//
// If other mounts may have read the file since the write, the mtime is the time of the commit. The
// new content is then younger than anything built from the old content, so make and incremental
// backups miss nothing. But if a program has just read the mtime, the mtime stays: git and similar
// programs recognise their own writes by it.
func (w *WriteTimes) mtimeForCommit(tx *metadata.Tx, p fileChange) int64 {
	last, pending := w.lastWrite(p.n.Rec.Ino)
	switch {
	case p.mtime == 0 || pending && last == 0:
		return 0
	case pending && !tx.HiddenSince(p.n, last), p.appends && !tx.Hidden(p.n):
		now := tx.Now(p.n)
		if pending && now-last < int64(justTold) && w.data.WasMtimeSeen(p.n.Rec.Ino) {
			return last
		}
		return now
	case pending:
		return last
	}
	return p.mtime
}
