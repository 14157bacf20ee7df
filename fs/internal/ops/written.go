package ops

import (
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

const justTold = time.Second

// Written joins Store, which commits writes, to the data that is not committed yet: commits come in
// another order than the writes. New fills it in.
type Written struct{ data uncommitted }

// last returns when a file was last written to, also if that is not committed yet; 0: the record
// has a newer time. pending is false if nothing of it waits for a commit.
func (w *Written) last(ino lcfs.Ino) (mtime int64, pending bool) {
	if w.data == nil {
		return 0, false
	}
	_, mtime, pending = w.data.Pending(ino)
	return mtime, pending
}

// mtime returns what a commit makes of a file's time of change; 0: nothing.
//
// Where others may have looked at the file since it was written to, that is the present: who has
// made something from the old content has to find the new one younger than that. So make and
// backups that go by times miss nothing. But a program that has just been told the time finds it so
// later: git and others know by it what they have written.
func (w *Written) mtime(tx *metadata.Tx, p piece) int64 {
	last, pending := w.last(p.n.Rec.Ino)
	switch {
	case p.mtime == 0 || pending && last == 0:
		return 0
	case (pending || p.appends) && !tx.Hidden(p.n):
		now := tx.Now(p.n)
		if pending && now-last < int64(justTold) && w.data.Told(p.n.Rec.Ino) {
			return last
		}
		return now
	case pending:
		return last
	}
	return p.mtime
}
