package mounts

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

const listedLocks = 32 // of each kind, and as many requests

// listLocks answers ListLocks.
func (t *mountStream) listLocks(q *wire.ListLocks) *wire.FileLocks {
	all, ino, now := t.all, lcfs.Ino(q.GetIno()), time.Now()
	var owners []lcfs.SessionID
	all.mu.Lock()
	reply := &wire.FileLocks{Unsettled: all.locks.Closed}
	for _, isFlock := range []bool{true, false} {
		held, waiting, more := all.locks.List(locks.File{Ino: ino, Flock: isFlock}, listedLocks)
		reply.More = reply.More || more
		for i, l := range slices.Concat(held, waiting) {
			listed := &wire.ListedLock{Lock: wire.NewLock(l), Waits: i >= len(held), Lease: l.IsLease(),
				Own: l.SID == t.sid, Silent: all.table.State(now, l.SID) != "live"}
			listed.Lock.Owner = 0
			reply.Locks, owners = append(reply.Locks, listed), append(owners, l.SID)
		}
	}
	all.mu.Unlock()
	for i, sid := range owners {
		reply.Locks[i].Place = all.findPlace(sid)
	}
	return reply
}
