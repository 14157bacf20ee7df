package fusefs

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// lookupDirs has the directory of each thread's last lookup, because the later requests of an
// open(2) do not name it. Threads share slots; a wrong directory only costs a useless turn.
type lookupDirs [1024]atomic.Uint64

func (l *lookupDirs) slotOf(thread uint32) *atomic.Uint64 { return &l[thread%uint32(len(l))] }

// runWithOpenRetry runs a request that may be a step of open(2). If the step fails with ESTALE, a
// turn protects the kernel's second try; see ops.OpenRetries.
func (fs *filesystem) runWithOpenRetry(r *request, do func() error) error {
	isLastStep := r.opcode == opOpen || r.opcode == opCreate
	isStep := isLastStep || r.opcode == opLookup || r.opcode == opGetattr
	if !isStep || snapshotfs.IsNode(r.ino()) {
		return do()
	}
	dir := fs.lookupDirs.slotOf(r.thread)
	if r.opcode == opLookup || r.opcode == opCreate {
		dir.Store(uint64(r.ino()))
	}
	isSecondTry := fs.openRetries.BeginRequest(r.thread)
	err := do()
	switch {
	case isSecondTry && (isLastStep || isStale(err)):
		fs.openRetries.End(r.thread)
	case isSecondTry:
		fs.openRetries.EndRequest(r.thread)
	case isStale(err) && r.opcode != opLookup:
		if ino := lcfs.Ino(dir.Swap(0)); ino != 0 {
			fs.openRetries.Begin(r.call, r.thread, ino)
		}
	}
	return err
}

func isStale(err error) bool {
	return err == unix.ESTALE || err != nil && lcfs.KindOf(err) == lcfs.Stale
}
