package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

const (
	quarantineAgain = time.Hour   // between two looks at a folder that has not changed
	quarantineRound = time.Minute // of reading replicas, before the folder is counted again
)

var (
	errUnknown      = errors.New("the masters do not know this replica")
	errNotAsItsRoot = errors.New("the replica does not have its root")
)

// Quarantine takes a replica out of use, if it is here, and keeps its files for Reinstate.
func (s *Store) Quarantine(id lcfs.ChunkID, epoch lcfs.Epoch) {
	r, err := s.Get(id)
	if err != nil || r.Epoch != epoch {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.inUse() {
		s.unregisterReplica(r)
		s.quarantine(r.disk(), id, r.fileExtensions(), errUnknown)
	}
}

// quarantine moves a replica's files into the quarantine folder. It deletes nothing.
func (s *Store) quarantine(d *disk, id lcfs.ChunkID, files extensions, why error) {
	s.cfg.Log.Error("chunk put into quarantine", "chunk", id, "disk", d.dir, "err", why)
	d.quarantining.Lock()
	defer d.quarantining.Unlock()
	stamp := d.newQuarantineStamp(id)
	for _, ext := range []string{files.data, files.leaves} {
		from := d.filePath(id, ext)
		if err := os.Rename(from, d.path("quarantine", stamp+ext)); err != nil && !errors.Is(err, os.ErrNotExist) {
			s.cfg.Log.Error("quarantine", "path", from, "err", err)
		}
	}
}

// newQuarantineStamp returns a name without extension that no file in quarantine has.
func (d *disk) newQuarantineStamp(id lcfs.ChunkID) string {
	for at := time.Now().Unix(); ; at++ {
		stamp := fmt.Sprintf("%s-%d", id, at)
		if !slices.ContainsFunc([]string{chunkExt, leavesExt, shardExt, shardLeavesExt}, func(ext string) bool {
			_, err := os.Lstat(d.path("quarantine", stamp+ext))
			return err == nil
		}) {
			return stamp
		}
	}
}

// watchQuarantine counts the bytes in a disk's quarantine, and erases the superseded replicas
// there, until Close. It lists the folder only after a change, or after quarantineAgain.
func (s *Store) watchQuarantine(d *disk) {
	tick := s.cfg.Loops.NewTicker(diskPace)
	defer tick.Stop()
	var listed, changed time.Time
	for s.awaitLoaded(); !isClosed(s.stop); {
		info, err := os.Stat(d.path("quarantine"))
		if err != nil {
			d.quarantined.Store(0)
		} else if !info.ModTime().Equal(changed) || time.Since(listed) > quarantineAgain {
			listed, changed = time.Now(), info.ModTime()
			if listed.Sub(changed).Abs() < quiet { // a further change may get the same time
				changed = time.Time{}
			}
			s.reviewQuarantine(d)
		}
		select {
		case <-tick.C:
		case <-s.stop:
		}
	}
}

// reviewQuarantine counts the bytes in a disk's quarantine, and then erases superseded replicas for
// up to quarantineRound.
func (s *Store) reviewQuarantine(d *disk) {
	files := s.listQuarantine(d)
	var bytes int64
	for _, f := range files {
		bytes += bytesOnDisk(d.path("quarantine", f.Name()))
	}
	d.quarantined.Store(bytes)
	began := time.Now()
	for _, f := range files {
		if d.failed.Load() || isClosed(s.stop) || time.Since(began) > quarantineRound {
			return
		}
		if ext := filepath.Ext(f.Name()); ext == leavesExt || ext == shardLeavesExt {
			s.eraseIfSuperseded(d, strings.TrimSuffix(f.Name(), ext), extensionsOf(ext == shardLeavesExt))
		}
	}
}

// eraseIfSuperseded erases a replica in quarantine if this store has a newer replica with all its
// bytes, and has just verified that one. stamp is the name of the files, without their extensions.
func (s *Store) eraseIfSuperseded(d *disk, stamp string, ext extensions) {
	name, _, _ := strings.Cut(stamp, "-")
	id, err := lcfs.ParseChunkID(name)
	if err != nil {
		return
	}
	newer, err := s.Get(id)
	if err != nil {
		return
	}
	data, leaves := d.path("quarantine", stamp+ext.data), d.path("quarantine", stamp+ext.leaves)
	if !newer.supersedes(data, leaves) || !newer.verifyNow() {
		return
	}
	d.quarantining.Lock()
	defer d.quarantining.Unlock()
	if !newer.supersedes(data, leaves) || d.checkIdentity() != nil { // the verification took a while
		return
	}
	for _, path := range []string{data, leaves} { // a crash must leave no bytes without their epoch
		size := bytesOnDisk(path)
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.cfg.Log.Warn("cannot erase a superseded replica", "path", path, "err", err)
			return
		}
		d.quarantined.Add(-size)
	}
	s.cfg.Log.Info("superseded replica erased from quarantine", "chunk", id, "disk", d.dir)
}

// supersedes reports whether r is newer than the replica in these files, and has all its bytes.
func (r *Replica) supersedes(dataFile, leavesFile string) bool {
	b, _ := osdisk.ReadSmall(leavesFile) // without bytes, the parser fails
	old, err := parseLeavesHead(b)
	if err != nil {
		return false
	}
	var oldSize int64 // stays 0 if a crash has interrupted the erasure
	if info, err := os.Stat(dataFile); err == nil {
		oldSize = info.Size()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	state, length, root := r.Status()
	isNewer := state == Good && r.Header == old.Header && r.Epoch > old.Epoch
	isSame := length == old.Length && root == old.Root
	if r.IsShard() {
		return isNewer && isSame && r.Part() == old.Part
	}
	isLonger := length > old.Length && oldSize <= int64(length) // old.Length is 0 unless it is Good
	return isNewer && (isSame || isLonger)
}

// verifyNow reads a finalized replica from its disk, and reports whether it is intact, durable and
// still in use.
func (r *Replica) verifyNow() bool {
	if r.isDamaged() {
		return false
	}
	err := r.readInTurn(func() error {
		if !r.isIntactAndDurable() {
			return errNotAsItsRoot
		}
		return nil
	})
	if err != nil {
		r.CheckSoon()
	}
	return err == nil && r.inUse() && !r.disk().failed.Load()
}
