package fusefs

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/tally"
)

// lockGate admits one request; see "Lost locks" in doc.go.
type lockGate struct {
	locks   *fileLocks
	request *request
}

// bystanders remembers for up to a second the threads in whose lineage /proc has shown no lost
// lock. A slot has the thread in 32 bits, the second in 16, the count of ended sessions in 15, and
// isHiddenBit.
type bystanders [256]atomic.Uint64

const isHiddenBit = 1 // /proc hides the descriptors of the thread

// admitRequest fails if a request's program relies on a lost lock. Otherwise the request gets a
// fence, which asks again if the mount loses locks before the change.
func (f *fileLocks) admitRequest(r *request) error {
	if !r.mayRelyOnLock() {
		r.fence.Init(nil, nil)
		return nil
	}
	r.gate = lockGate{f, r}
	f.vol.InitFence(&r.fence, &r.gate)
	return r.gate.Admit()
}

// mayRelyOnLock reports whether a request opens, reads, changes, syncs or locks a file for a
// program. A lookup must not fail: the kernel would detach the mounts below the name.
func (r *request) mayRelyOnLock() bool {
	if snapshotfs.IsNode(r.targetIno()) {
		return false
	}
	switch r.opcode {
	case opGetattr: // before a read from the kernel's pages
		return argsOf[fuse.GetAttrIn](r).Flags()&fuse.FUSE_GETATTR_FH != 0
	case opSetlk, opSetlkw:
		return argsOf[fuse.LkIn](r).Lk.Typ != unix.F_UNLCK
	case opFsync, opFsyncDir:
		return true
	}
	switch r.kind {
	case tally.Open, tally.Read, tally.Write, tally.Create, tally.Remove, tally.Rename, tally.Change:
		return !r.writesBack
	}
	return false
}

// targetIno is like ino, but returns the destination of a copy.
func (r *request) targetIno() lcfs.Ino {
	if r.opcode == opCopyFileRange || r.opcode == opCopyFileRange64 {
		return r.conn.inoOf(argsOf[fuse.CopyFileRangeIn](r).NodeIdOut)
	}
	return r.ino()
}

// Admit implements losses.Gate.
func (g *lockGate) Admit() error {
	f, r := g.locks, g.request
	for isLastTry := false; ; isLastTry = true {
		ends, err := f.vol.AwaitLockVerdict(r.call)
		if err != nil {
			return err
		}
		isStopped := f.reliesOnLostLock(r, ends)
		switch {
		case !isStopped:
			r.fence.Arm(ends)
			return nil
		case f.vol.HasEndedSince(ends): // the lock may yet come back
		case isLastTry:
			return unix.EIO
		}
		// the lock's owner may just have closed the file
		r.awaitCloses()
		f.owners.releaseClosedOwners(r.call, func(ino lcfs.Ino) bool { return f.vol.IsUnderLostLock(ino) })
	}
}

// reliesOnLostLock reports whether a request is about a file with a lost lock, or comes from a
// program that has such a file open, or from that program's descendants.
func (f *fileLocks) reliesOnLostLock(r *request, ends uint64) bool {
	if !f.vol.HasLostLocks() {
		return false
	}
	isLost := func(ino lcfs.Ino) bool { return f.vol.IsUnderLostLock(ino) }
	if isLost(r.ino()) || isLost(r.targetIno()) {
		return true
	}
	slot := &f.bystanders[r.thread%uint32(len(f.bystanders))]
	key, known := uint64(r.thread)<<32|uint64(uint16(r.readAt.Unix()))<<16|uint64(uint16(ends<<1)), slot.Load()
	if known&^isHiddenBit != key {
		r.Done() // the search may be long
		lineage := caller.InspectLineage(r.thread, caller.Files{Dev: f.handles.dev, Contains: isLost})
		if lineage.HasOpen || f.hasLostLockOf(lineage.Hidden) {
			return true
		}
		known = key | flagIf(isHiddenBit, lineage.IsHidden)
		slot.Store(known)
	}
	if known&isHiddenBit == 0 {
		return false
	}
	project := f.vol.FindProject(r.call, r.targetIno())
	return f.vol.MayHaveLostLock(shares.Party{Project: project, User: f.handles.senders.findUser(r)})
}

// hasLostLockOf reports whether one of these processes has taken a lock that is lost.
func (f *fileLocks) hasLostLockOf(pids []uint32) bool {
	isTheirs := func(l locks.Lock) bool { return l.PID != 0 && slices.Contains(pids, l.PID) }
	return len(pids) > 0 && slices.ContainsFunc(f.vol.ListLostLocks(), isTheirs)
}

// ListStoppedPrograms returns the programs that have the files of these lost locks open. If /proc
// shows none for a file, the program that took the lock stands for them; it may be zero. The call
// takes time for each descriptor of the machine.
func (s *Server) ListStoppedPrograms(lost []locks.Lock) []caller.Program {
	isLost := map[lcfs.Ino]bool{}
	for _, l := range lost {
		isLost[l.Ino] = true
	}
	holders := caller.FindHolders(caller.Files{Dev: s.dev, Contains: func(ino lcfs.Ino) bool { return isLost[ino] }})
	for _, files := range holders {
		for _, ino := range files {
			delete(isLost, ino)
		}
	}
	takers := map[uint32]bool{}
	for _, l := range lost {
		if isLost[l.Ino] {
			takers[l.PID] = true
		}
	}
	for pid := range takers {
		holders[caller.ProgramOf(pid)] = nil
	}
	return slices.SortedFunc(maps.Keys(holders), func(a, b caller.Program) int { return cmp.Compare(a.PID, b.PID) })
}

// GuardStoppedMappings calls guard for each handle through which a program may have a writable
// mapping under a lock that it has lost at the time lostAt. No request names the program that
// stores into a page, so the handle's party decides. Each guard ends with its handle, or when the
// caller calls its function in the result.
func (s *Server) GuardStoppedMappings(lostAt int64, guard func(lcfs.Ino) (end func())) map[shares.Party][]func() {
	h := s.fs.files.handles
	h.mu.RLock()
	files := maps.Clone(h.files)
	h.mu.RUnlock()
	guards := map[shares.Party][]func(){}
	for fh, f := range files {
		isOldMapping := f.maps && ops.OpenTime(f.File) <= lostAt
		if isOldMapping && s.fs.vol.MayHaveLostLock(f.party) {
			end := sync.OnceFunc(guard(f.Ino))
			guards[f.party] = append(guards[f.party], end)
			h.callAtClose(fh, end)
		}
	}
	return guards
}
