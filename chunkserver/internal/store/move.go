package store

import (
	"bytes"
	"errors"
	"hash/crc32"
	"os"
	"slices"
	"time"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

var (
	errStopped = errors.New("the store is closing")
	errMoving  = errors.New("a replica of the chunk is moving between disks")
)

// moveTo moves a finalized replica to another disk of the store. The old files go only when the new
// ones are durable and have been read back. Only one move may run at a time.
func (r *Replica) moveTo(to *disk) error {
	const op = "move"
	_, leaves, err := r.readLeaves()
	if err != nil {
		r.CheckSoon()
		return err
	}
	twin := r.twinOn(to)
	staged := to.path("tmp", "move") // a Copy of the same chunk may run meanwhile
	defer os.Remove(staged)
	if err := r.stageMove(twin, staged); err != nil {
		return err
	}
	if err := errors.Join(r.store.cfg.Fault.At("store.move"), to.checkIdentity()); err != nil {
		return twin.noteWriteError(op, err)
	}
	// No lock is held while either disk works: a disk that hangs must not hold up an erasure.
	old := r.twinOn(r.disk())
	defer old.disk().moving.Store(0)
	defer to.moving.Store(0)
	if !r.runIfInUse(func() { old.disk().moving.Store(uint64(r.ID)); to.moving.Store(uint64(r.ID)) }) {
		return r.wrapError(op, lcfs.NotFound, errErased)
	}
	if err := twin.installMoved(staged, leaves); err != nil {
		twin.removeFiles()
		return twin.noteWriteError(op, err)
	}
	twin.stampChecked()
	if !r.runIfInUse(func() { r.switchTo(twin) }) {
		twin.removeFiles()
		return r.wrapError(op, lcfs.NotFound, errErased)
	}
	if to.failed.Load() { // failDisk has missed the replica
		r.store.markDamaged(r, errDiskFailed.Error())
		return r.wrapError(op, lcfs.IO, errDiskFailed)
	}
	to.writing.reset()
	r.retireFiles(old)
	return nil
}

// runIfInUse runs do with mu held, unless the replica has been erased or replaced, and reports
// whether do has run.
func (r *Replica) runIfInUse(do func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	inUse := r.inUse()
	if inUse {
		do()
	}
	return inUse
}

// switchTo makes the replica use the files of its twin. mu is held.
func (r *Replica) switchTo(twin *Replica) {
	r.home.Store(twin.disk())
	r.moves.Add(1)
	r.checked.Store(twin.checked.Load())
	if f := r.file.Swap(nil); f != nil {
		f.Close()
	}
}

// removeFiles removes the files of a twin. If that fails, the next start finds them as after a
// crash.
func (r *Replica) removeFiles() {
	os.Remove(r.dataFile())
	os.Remove(r.leavesFile())
	_ = osdisk.SyncDir(r.disk().chunkDir(r.ID))
}

// isInLastStepsOfMove reports whether a move has files of the chunk on another disk, and that disk
// answers. mu is held.
func (r *Replica) isInLastStepsOfMove() bool {
	return slices.ContainsFunc(r.store.disks, func(d *disk) bool {
		return d != r.disk() && d.moving.Load() == uint64(r.ID) && !d.isHanging()
	})
}

// refuseBesideMove keeps a new replica from taking the file names that a move of an earlier replica
// still uses. The caller holds the mu of that replica, or has seen that it is out of use.
func (r *Replica) refuseBesideMove(op string) error {
	if r.disk().moving.Load() == uint64(r.ID) {
		return r.wrapError(op, lcfs.Unavailable, errMoving)
	}
	return nil
}

// twinOn returns a Replica that is not in use, and names the files that r would have on a disk.
func (r *Replica) twinOn(d *disk) *Replica {
	twin := &Replica{ID: r.ID, Header: r.Header, Epoch: r.Epoch, store: r.store, tree: r.tree, part: r.part}
	state, length, root := r.Status()
	twin.state, twin.root = state, root
	twin.length.Store(length)
	twin.home.Store(d)
	return twin
}

// stageMove copies the verified bytes of r into a durable file on the twin's disk, and reads it
// back.
func (r *Replica) stageMove(twin *Replica, path string) error {
	const op = "move"
	to, size := twin.disk(), twin.Size()
	end := r.store.beginDiskWait(to) // for each step by itself, or a slow source would count, too
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err == nil {
		defer f.Close()
		err = twin.reserveSpace(f, int64(size))
	}
	if end(); err != nil {
		return twin.noteWriteError(op, err)
	}
	written, readBack := crc32.NewIEEE(), crc32.NewIEEE()
	var stopped error
	leaves, err := r.chunkLeaves(twin.Length(), func(p []byte) error {
		defer r.store.beginDiskWait(to)()
		written.Write(p)
		if isClosed(r.store.stop) {
			stopped = errStopped
		} else if _, err := f.Write(p); err != nil {
			stopped = twin.noteWriteError(op, err)
		}
		return stopped
	})
	if stopped != nil {
		return stopped
	} else if err != nil || merkle.RootOf(r.tree, leaves) != twin.root {
		r.CheckSoon()
		return errors.Join(err, r.wrapError(op, lcfs.Corrupt, errRoot))
	}
	defer r.store.beginDiskWait(to)()
	at := time.Unix(r.written.Load(), 0)
	_ = os.Chtimes(path, at, at) // otherwise the replica seems younger after a restart
	if err := twin.syncFile(op, f); err != nil {
		return err
	}
	err = twin.scanFile(path, size, func(p []byte) error { _, err := readBack.Write(p); return err })
	if err == nil && readBack.Sum32() != written.Sum32() {
		err = twin.wrapError(op, lcfs.Corrupt, errOther)
	}
	if err != nil {
		r.store.countFailure(to, &to.reading, err)
	}
	return err
}

// installMoved gives a staged file its final name, durably. The leaves come first, because a start
// cannot tell whether bytes without leaves are garbage.
func (r *Replica) installMoved(staged string, leaves []lcfs.Hash) error {
	d := r.disk()
	defer r.store.beginDiskWait(d)()
	err := d.makeChunkDir(r.ID)
	if err == nil && r.IsShard() {
		err = r.store.raiseVersionForShards(d)
	}
	if err == nil {
		err = r.writeLeaves(r.Length(), r.root, leaves)
	}
	if err == nil {
		err = r.moveFileDurably(staged, r.dataFile())
	}
	if err == nil && d.failed.Load() {
		return errDiskFailed
	}
	return err
}

// followMoves runs a read of the replica's files, and repeats it if it fails beside a move. The
// files of the earlier disk may have gone, which is no damage.
func (r *Replica) followMoves(read func() error) error {
	for {
		moves := r.moves.Load()
		if err := read(); err == nil || r.moves.Load() == moves {
			return err
		}
	}
}

// isTwinOf reports whether two finalized replicas are equal, as a crash during a move leaves them.
func (r *Replica) isTwinOf(other *Replica) bool {
	return r.state == Good && other.state == Good &&
		r.finalLeavesHead(r.Length(), r.root) == other.finalLeavesHead(other.Length(), other.root)
}

// isIntactAndDurable reads a replica that is being loaded. The last process may have died before it
// synced the folder.
func (r *Replica) isIntactAndDurable() bool {
	_, length, root := r.Status()
	leaves, err := r.chunkLeaves(length, nil)
	return err == nil && merkle.RootOf(r.tree, leaves) == root && osdisk.SyncDir(r.disk().chunkDir(r.ID)) == nil
}

// hasTwinOfLeaves reports whether another disk has a data file with the same leaves as d has. That
// disk need not be loaded yet.
func (s *Store) hasTwinOfLeaves(d *disk, id lcfs.ChunkID, ext extensions) bool {
	own, err := os.ReadFile(d.filePath(id, ext.leaves))
	return err == nil && slices.ContainsFunc(s.disks, func(other *disk) bool {
		_, missing := os.Stat(other.filePath(id, ext.data))
		leaves, err := os.ReadFile(other.filePath(id, ext.leaves))
		return missing == nil && err == nil && bytes.Equal(leaves, own)
	})
}
