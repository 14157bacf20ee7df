package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

const (
	trashPace = 10 * time.Second
	diskPace  = 5 * time.Second // between two checks that a disk is present
	lateness  = time.Hour       // how late a request to open a chain can arrive: the life of its capability
)

// eraseRecord records up to which epoch a chunk's replicas are erased. It is recorded even if there
// was no replica, because a delayed request to create one may still arrive.
type eraseRecord struct {
	epoch lcfs.Epoch
	at    time.Time
}

var errErased = errors.New("the replica has been erased")

// Erase moves the replica of this epoch, or of an earlier one, to the trash. A missing replica is
// no error, and a later replica of the chunk stays. Kinds: Unavailable while the disk hangs, or
// during the last steps of a move; IO and those of the operating system.
func (s *Store) Erase(id lcfs.ChunkID, salt lcfs.Salt, epoch lcfs.Epoch) error {
	s.mu.Lock()
	s.erased[id] = eraseRecord{max(epoch, s.erased[id].epoch), time.Now()}
	s.mu.Unlock()
	r, err := s.Get(id)
	if err != nil || r.Epoch > epoch || r.Salt() != salt && !r.isBareShard() {
		return nil //nolint:nilerr // it is not here
	}
	if err := s.Hangs(id); err != nil {
		return err
	}
	if r.Epoch>>48 < epoch>>48 {
		// the masters have been restored since, and may not know all bytes of the replica
		s.Quarantine(id, r.Epoch)
		return nil
	}
	if err := s.discardReplica(r); err != nil {
		return r.wrapError("erase", lcfs.KindOf(err), err)
	}
	if now, err := s.Get(id); err == nil && now != r { // the shard may have grown meanwhile
		return s.Erase(id, salt, epoch)
	}
	return nil
}

// DiscardEarlier makes way for the Create of a closed chunk with this length: it moves a replica of
// an earlier epoch to the trash. A replica with bytes that restored masters do not know goes into
// quarantine instead. Kinds as for Erase.
func (s *Store) DiscardEarlier(id lcfs.ChunkID, header [lcfs.ChunkHeaderSize]byte, epoch lcfs.Epoch,
	length uint32) error {
	r, _ := s.Get(id)
	if r == nil || r.Epoch >= epoch {
		return nil
	}
	if err := s.Hangs(id); err != nil {
		return err
	}
	if r.Header != header && !r.isBareShard() || r.Length() > length && r.Epoch>>48 < epoch>>48 {
		s.Quarantine(id, r.Epoch)
	} else if err := s.discardReplica(r); err != nil {
		return r.wrapError("replace", lcfs.KindOf(err), err)
	}
	return nil
}

// discardReplica moves the files of r into the trash, and takes r out of use.
func (s *Store) discardReplica(r *Replica) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.inUse() { // a copy has replaced the replica, and now owns the file names
		return nil
	}
	if r.isInLastStepsOfMove() { // after a crash, the other disk's files would go into quarantine
		return r.wrapError("erase", lcfs.Unavailable, errMoving)
	}
	r.freeze()
	if err := s.moveToTrash(r); err != nil && !r.disk().failed.Load() {
		return err // on a failed disk the files may stay: they do not count
	}
	s.unregisterReplica(r)
	return nil
}

// moveToTrash moves the files of r into the trash, or deletes them if space is scarce. The leaves
// go last, so that a crash leaves no bytes without their epoch.
func (s *Store) moveToTrash(r *Replica) (err error) {
	now := r.disk().isNearlyFull()
	stamp := fmt.Sprintf("%s-%d", r.ID, time.Now().Unix())
	size := bytesOnDisk(r.dataFile())
	for _, from := range []string{r.dataFile(), r.leavesFile()} {
		var e error
		if now {
			e = deleteAndTruncate(from)
		} else {
			e = os.Rename(from, r.disk().path("trash", stamp+filepath.Ext(from)))
		}
		if !errors.Is(e, fs.ErrNotExist) { // an earlier attempt may have moved this file
			err = errors.Join(err, e)
		}
	}
	err = s.noteWriteResult(r.disk(), errors.Join(err, s.cfg.Fault.At("store.erase"), osdisk.SyncDir(r.disk().chunkDir(r.ID))))
	if err == nil && !now {
		r.disk().trash.Add(size)
	}
	return err
}

// bytesOnDisk returns the size of a file with the space that is reserved behind its end, or 0.
func bytesOnDisk(path string) int64 {
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil {
		return 0
	}
	return max(st.Size, st.Blocks*512)
}

// deleteAndTruncate deletes a file and truncates it, which frees the space even if a mount on this
// machine has the file open. If the truncation fails, the space is freed when the mount closes the
// file. A file that has another name keeps its bytes: see quarantineIfLonger.
func deleteAndTruncate(path string) error {
	f, failed := os.OpenFile(path, os.O_WRONLY, 0)
	if failed != nil {
		return os.Remove(path)
	}
	defer f.Close()
	var st unix.Stat_t
	only := unix.Fstat(int(f.Fd()), &st) == nil && st.Nlink <= 1
	err := os.Remove(path)
	if err == nil && only {
		_ = f.Truncate(0)
	}
	return err
}

// unregisterReplica takes a replica out of use whose files are gone or do not count. r.mu is held.
func (s *Store) unregisterReplica(r *Replica) {
	r.setState(Frozen, lcfs.Hash{})
	r.hashed, r.writer = nil, nil
	s.mu.Lock()
	if s.replicas[r.ID] == r {
		delete(s.replicas, r.ID)
	}
	delete(s.open, r)
	delete(s.damaged, r)
	s.mu.Unlock()
	r.length.Store(0)
	if f := r.file.Swap(nil); f != nil {
		f.Close()
	}
}

// EmptyTrash deletes all files from the trash of the disks that work, until ctx ends.
func (s *Store) EmptyTrash(ctx context.Context) {
	for _, d := range s.disks {
		if !d.failed.Load() && d.describeProblem() == "" {
			s.emptyTrashOf(ctx, d, 0)
		}
	}
}

// expireTrash periodically deletes old files from the trash, until Close.
func (s *Store) expireTrash() {
	tick := s.cfg.Loops.NewTicker(min(trashPace, s.cfg.TrashLife))
	defer tick.Stop()
	for {
		for _, d := range s.disks {
			if d.failed.Load() {
				continue
			}
			life := s.cfg.TrashLife
			if d.isNearlyFull() {
				life = 0
			}
			s.emptyTrashOf(context.Background(), d, life)
		}
		s.mu.Lock()
		maps.DeleteFunc(s.erased, func(_ lcfs.ChunkID, e eraseRecord) bool { return time.Since(e.at) > lateness })
		s.mu.Unlock()
		select {
		case <-tick.C:
		case <-s.stop:
			return
		}
	}
}

// emptyTrashOf deletes the files that have been in a disk's trash for at least life, and counts the
// remaining bytes.
func (s *Store) emptyTrashOf(ctx context.Context, d *disk, life time.Duration) {
	d.emptying.Lock()
	defer d.emptying.Unlock()
	files, err := os.ReadDir(d.path("trash"))
	if err != nil {
		s.cfg.Log.Warn("cannot read trash", "disk", d.dir, "err", err)
		return
	}
	var left int64
	for _, f := range files {
		name := strings.TrimSuffix(f.Name(), filepath.Ext(f.Name()))
		_, at, _ := strings.Cut(name, "-")
		since, _ := strconv.ParseInt(at, 10, 64) // 0 if malformed, which counts as old enough
		if time.Since(time.Unix(since, 0)) < life || ctx.Err() != nil {
			left += bytesOnDisk(d.path("trash", f.Name()))
			continue
		}
		if err := deleteAndTruncate(d.path("trash", f.Name())); err != nil {
			s.cfg.Log.Warn("cannot empty trash", "disk", d.dir, "err", err)
		}
	}
	d.trash.Store(left) // may miss files that arrive just now, until the next round
}
