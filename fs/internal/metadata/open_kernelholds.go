package metadata

import (
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// MaxKernelHolds is the size of the pool of holds. A hello lists them among the open inodes.
const MaxKernelHolds = 1 << 16

// kernelHold is a handle that stands for the kernel's use of an inode without a name. Programs
// reach such an inode without opening it in the mount: as a working directory, through O_PATH, or
// as an open FIFO. Guarded by DB.mu.
type kernelHold struct {
	record       handover.Record
	file         bool // the inode is a regular file
	shares.Party      // the inode's project, and the user who removed it
	// The removal, if it was sent alone. The masters may still refuse it while it is in flight.
	removal *batch
	// ends the wait for the inode's room; nil: no operation waits. See expectFreedRoom.
	released func()
	old      bool // the hold was the inode's only handle at the last review
}

func (s openInodes) kernelHold(ino lcfs.Ino) *kernelHold {
	if o := s[ino]; o != nil {
		return o.kernel
	}
	return nil
}

// The words of a handover.KernelHold.
const (
	kernelHoldIno = iota
	kernelHoldFile
	kernelHoldProject
	kernelHoldUser
)

// HoldForKernel keeps an inode without a name until ReleaseForKernel. It does nothing if the inode
// has a name, or if the user has a full share of the holds in the inode's project. The Tx must not
// fail after HoldForKernel.
func (tx *Tx) HoldForKernel(n *Node, user shares.User) {
	v, ino := tx.v, n.Rec.Ino
	if n.Rec.Nlink > 0 {
		return
	}
	h := v.opens.kernelHold(ino) // not nil: the inode has outlived an earlier removal
	if h == nil {
		h = &kernelHold{file: n.Rec.IsFile(), Party: shares.Party{Project: n.Rec.Project(), User: user}}
		if !v.kernelHolds.Take(h.Party, 1) {
			return
		}
		h.record = v.journal.shared.Put(handover.KernelHold, nil, uint64(ino), handover.Flag(h.file), uint64(h.Project),
			uint64(user))
		o := v.opens.addHandle(ino, n)
		o.dir, o.firm, o.kernel = n.Rec.Home(), true, h
	}
	if h.removal, tx.heldForKernel = nil, ino; !tx.journaled {
		h.removal = tx.b
	}
	v.expectFreedRoom(ino)
}

// expectFreedRoom makes operations in a full project wait for the room of an inode that only the
// kernel holds. The kernel usually forgets the inode at once. If not, a review ends the wait.
func (v *DB) expectFreedRoom(ino lcfs.Ino) {
	h := v.opens.kernelHold(ino)
	if h != nil && h.Project != 0 && h.released == nil && v.rooms != nil && v.opens.handleCount(ino) == 1 {
		h.released = v.rooms.ExpectRoom(h.Project)
	}
}

// isRemovalRefused reports whether the masters have refused the removal. The inode then has its
// name, and they may know nothing of the hold. h may be nil.
func (h *kernelHold) isRemovalRefused() bool {
	return h != nil && h.removal != nil && h.removal.err != nil
}

func (h *kernelHold) endWaitForRoom() {
	if h.released != nil {
		h.released()
		h.released = nil
	}
}

// ReleaseForKernel ends the hold of HoldForKernel, if the inode has one. gone is as for DB.Close.
func (v *DB) ReleaseForKernel(ino lcfs.Ino) (gone bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.releaseKernelHold(ino)
}

func (v *DB) releaseKernelHold(ino lcfs.Ino) (gone bool) {
	h := v.opens.kernelHold(ino)
	if h == nil {
		return false
	}
	if _, open := v.journal.inFlight[h.removal]; open {
		return false // the inode may keep its name and needs its data then; a review ends the hold
	}
	v.opens[ino].kernel = nil
	v.kernelHolds.Add(h.Party, -1)
	h.record.Drop()
	defer h.endWaitForRoom()
	return v.closeHandle(ino)
}

// ReviewKernelHolds calls review, without the lock, for each inode that only the kernel has held
// since the previous call. If all is set, it calls review for every hold.
func (v *DB) ReviewKernelHolds(all bool, review func(ino lcfs.Ino, file bool)) {
	due := map[lcfs.Ino]*kernelHold{}
	v.mu.Lock()
	defer v.mu.Unlock()
	for ino, o := range v.opens {
		switch h, only := o.kernel, o.handles == 1; {
		case h == nil:
		case h.isRemovalRefused():
			v.releaseKernelHold(ino)
		case all || only && h.old:
			due[ino] = h
		default:
			h.old = only
		}
	}
	for ino, h := range due {
		v.mu.Unlock()
		review(ino, h.file)
		v.mu.Lock()
		h.endWaitForRoom()
	}
}

func (v *DB) inheritKernelHolds() {
	for _, r := range v.journal.shared.Inherited(handover.KernelHold) {
		ino := lcfs.Ino(r.Word(kernelHoldIno))
		h := &kernelHold{record: r, file: r.Word(kernelHoldFile) != 0}
		h.Project, h.User = lcfs.ProjectID(r.Word(kernelHoldProject)), shares.User(r.Word(kernelHoldUser))
		v.opens.addInheritedHandle(ino, lcfs.FID{}).kernel = h
		v.kernelHolds.Add(h.Party, 1)
	}
}
