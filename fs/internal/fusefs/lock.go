package fusefs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/tally"
)

// fileLocks answers requests about fcntl and flock locks. It also releases the locks of programs
// that have closed the file without a FLUSH (lock_owner.go).
type fileLocks struct {
	vol     *ops.Volume
	handles *handles
	owners  *lockOwners

	bystanders bystanders
}

func newFileLocks(vol *ops.Volume, h *handles) *fileLocks {
	return &fileLocks{vol: vol, handles: h, owners: newLockOwners(h, vol.DropLocks)}
}

func (r *request) requestedLock() locks.Lock {
	in := argsOf[fuse.LkIn](r)
	start, end := min(in.Lk.Start, locks.End-1), min(in.Lk.End, locks.End-1)
	return locks.Lock{Ino: r.ino(), Flock: in.LkFlags&fuse.LK_FLOCK != 0, Owner: locks.Owner{ID: in.Owner},
		PID:   in.Lk.Pid,
		Range: lcfs.Range{Off: int64(start), Len: int64(end-start) + 1}, Write: in.Lk.Typ == unix.F_WRLCK}
}

// testLock returns the lock that answers a getlk, or nil. With F_UNLCK, which only F_OFD_GETLK
// accepts, a program asks for its own lock.
func (f *fileLocks) testLock(r *request) (*locks.Lock, error) {
	l := r.requestedLock()
	conflict := f.prepareRequest(r, l)
	if argsOf[fuse.LkIn](r).Lk.Typ == unix.F_UNLCK {
		return f.vol.FindLock(l), nil
	}
	if conflict {
		r.awaitCloses()
	}
	return f.vol.TestLockForKernel(r.call, l)
}

func (f *fileLocks) getlk(r *request) error {
	other, err := f.testLock(r)
	if err != nil {
		return err
	}
	out := resultOf[fuse.LkOut](r)
	out.Lk.Typ = unix.F_UNLCK
	if other != nil {
		out.Lk = fuse.FileLock{Start: uint64(other.Off), End: uint64(other.End() - 1), Typ: unix.F_RDLCK,
			Pid: other.PID}
		if other.Write {
			out.Lk.Typ = unix.F_WRLCK
		}
		if other.End() == locks.End {
			out.Lk.End = locks.End // the kernel's value for "to the end of the file"
		}
	}
	return nil
}

func (f *fileLocks) setlk(r *request) error {
	in, l := argsOf[fuse.LkIn](r), r.requestedLock()
	if in.Lk.Typ == unix.F_UNLCK {
		r.party = f.handles.get(in.Fh).party
		return f.vol.Unlock(r.call, l)
	}
	return f.takeLock(r, l, false)
}

// mayWaitForLock reports whether a request takes a lock, and waits for other owners.
func (r *request) mayWaitForLock() bool {
	return r.opcode == opSetlkw && argsOf[fuse.LkIn](r).Lk.Typ != unix.F_UNLCK
}

func (f *fileLocks) setlkw(r *request) error {
	if !r.mayWaitForLock() { // flock(2) sends its unlock as a blocking request, too
		r.kind = tally.Lock
		return f.setlk(r)
	}
	defer func() {
		if r.hasWaited() {
			r.conn.tally.Add(tally.Lock, 0) // the wait may have been for another owner
		} else {
			r.kind = tally.Lock
		}
	}()
	return f.takeLock(r, r.requestedLock(), true)
}

func (f *fileLocks) takeLock(r *request, l locks.Lock, wait bool) error {
	fh, conflict := argsOf[fuse.LkIn](r).Fh, f.prepareRequest(r, l)
	if r.Err() != nil {
		return unix.EINTR // a release may still be under way, and would take the new lock with it
	}
	if err := f.owners.noteRequest(r.call, fh, l, r.thread); err != nil {
		return err
	}
	if conflict && !wait {
		r.awaitCloses()
	}
	a, err := f.vol.LockAndStat(r.call, l, wait)
	if err != nil {
		return err
	}
	if r.hasWaited() {
		// Another thread may have closed a descriptor meanwhile, which has removed the owner. The
		// lock stands, so the program must get no error.
		_ = f.owners.noteRequest(r.call, fh, l, r.thread)
	}
	f.handles.refreshLockedPages(r, &a)
	return nil
}

// prepareRequest sets the request's party, and releases the locks that have ended and that matter
// for l: those of its owner, and those in its way. It reports whether a lock of this mount is in
// the way.
func (f *fileLocks) prepareRequest(r *request, l locks.Lock) (conflict bool) {
	r.party = f.handles.get(argsOf[fuse.LkIn](r).Fh).party
	f.owners.releaseIfOwnerClosed(r.call, l.Ino, l.ID)
	for {
		other, found := f.vol.OwnLock(l)
		if !found || !f.owners.releaseIfOwnerClosed(r.call, l.Ino, other.ID) {
			return found
		}
	}
}
