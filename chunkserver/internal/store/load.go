package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

const (
	loadAgain  = 2 * time.Second // pause before an unreadable folder is tried again
	loadAtOnce = 4               // folders of one disk that load in parallel
	lockedFor  = 1024            // replicas that present lists before it releases the lock
	// A crash interrupts few replacements. More duplicates have another cause, and reading them
	// all would delay the start.
	maxSettled = 16
)

// folder is one of the 256 directories below chunks. No replica in it is used or changed until the
// folder is loaded on all disks, because the newer of two replicas of a chunk wins.
type folder struct {
	known atomic.Bool
	mu    sync.Mutex // held while the folder is loaded
}

// removeTempFiles removes the temporary files that the last process left on a disk.
func (s *Store) removeTempFiles(d *disk) error {
	files, err := os.ReadDir(d.path("tmp"))
	if err != nil && !s.noteScanError(d, err) {
		return err
	}
	for _, f := range files {
		os.Remove(d.path("tmp", f.Name()))
	}
	os.Remove(d.path(foreignFile)) // loading recreates it if it still applies
	dirs, err := os.ReadDir(d.path("chunks"))
	if err != nil && !s.noteScanError(d, err) {
		return err
	}
	for _, e := range dirs {
		n, err := strconv.ParseUint(e.Name(), 16, 8)
		if path := d.path("chunks", e.Name()); err != nil || path != d.folderPath(uint8(n)) || !e.IsDir() {
			s.cfg.Log.Warn("file that does not belong here", "path", path)
		}
	}
	return nil
}

// noteScanError fails the disk if an error during loading shows it to be bad, and reports whether
// it did.
func (s *Store) noteScanError(d *disk, err error) (bad bool) {
	if classifyDiskError(err) < spot {
		return false
	}
	if d.setFailed(describeCause(err)) {
		s.writeFailedMarker(d, err)
	}
	return true
}

// loadDisk finds the replicas of a disk, and then maintains the disk's index until Close.
func (s *Store) loadDisk(d *disk) {
	began := time.Now()
	var loaders sync.WaitGroup
	for from := range loadAtOnce {
		loaders.Go(func() {
			for n := from; n < len(d.folders); n += loadAtOnce {
				s.loadFolder(d, uint8(n))
			}
		})
	}
	loaders.Wait()
	if isClosed(s.stop) {
		return
	}
	if d.lock != nil {
		s.listQuarantine(d)
	}
	s.cfg.Log.Info("disk loaded", "disk", d.dir, "read", d.read.Load(), "dur", time.Since(began))
	if s.loading.Add(-1) == 0 {
		close(s.loaded)
	}
	updateDiskIndex(s, d)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// awaitFolderOf waits until the chunk's folder is loaded on all disks, or the store stops.
func (s *Store) awaitFolderOf(id lcfs.ChunkID) {
	if isClosed(s.loaded) {
		return
	}
	var disks sync.WaitGroup
	defer disks.Wait()
	for _, d := range s.disks {
		if !d.folders[uint8(id)].known.Load() {
			disks.Go(func() { s.loadFolder(d, uint8(id)) })
		}
	}
}

// All waits until all disks are loaded, and returns every replica, in no order. If the store stops
// first, the list is incomplete.
func (s *Store) All() []*Replica {
	s.awaitLoaded()
	return s.loadedReplicas(nil)
}

func (s *Store) awaitLoaded() {
	select {
	case <-s.loaded:
	case <-s.stop:
	}
}

// loadedReplicas returns the replicas that are loaded so far: those on one disk, or all if d is
// nil. It may miss replicas that are added or removed meanwhile.
func (s *Store) loadedReplicas(d *disk) (out []*Replica) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if d == nil {
		out = make([]*Replica, 0, len(s.replicas))
	}
	batch := make([]*Replica, 0, lockedFor)
	sift := func() { // in a loop of its own, the processor fetches many replicas at once
		for _, r := range batch {
			if d == nil || r.disk() == d {
				out = append(out, r)
			}
		}
		batch = batch[:0]
	}
	for _, r := range s.replicas {
		if batch = append(batch, r); len(batch) == lockedFor { // let writers in: there may be a million replicas
			s.mu.RUnlock()
			sift()
			s.mu.RLock()
		}
	}
	sift()
	return out
}

// loadFolder loads the replicas in a folder, unless they are loaded already. It retries while the
// folder cannot be read, because a replica wrongly taken for missing leads to others being erased.
func (s *Store) loadFolder(d *disk, n uint8) {
	f := &d.folders[n]
	f.mu.Lock()
	defer f.mu.Unlock()
	for !f.known.Load() && !isClosed(s.stop) {
		err := scanFolder(s, d, n)
		if err == nil {
			f.known.Store(true)
			return
		}
		s.cfg.Log.Error("replicas cannot be read: they are tried again", "path", d.folderPath(n), "err", err)
		if errors.Is(err, fs.ErrPermission) { // makes --hand-to check every file
			_ = os.WriteFile(d.path(foreignFile), nil, 0o600)
		}
		if !isTransient(err) {
			s.countFailure(d, &d.reading, err)
		}
		select {
		case <-time.After(loadAgain):
		case <-s.stop:
		}
	}
}

// folderLoader is a folder whose replicas are being loaded.
type folderLoader struct {
	*index
	s *Store
}

// scanFolder loads all replicas in a folder.
func scanFolder(s *Store, d *disk, n uint8) error {
	if d.lock == nil { // the disk could not even be opened
		return nil
	}
	x, err := d.openIndex(n, time.Now().Add(-quiet))
	if errors.Is(err, fs.ErrNotExist) || err != nil && s.noteScanError(d, err) {
		return nil
	} else if err != nil {
		return err
	}
	defer x.dir.Close()
	if err := (folderLoader{x, s}).scan(); err != nil {
		return err
	}
	d.read.Add(int64(x.read))
	x.saveIfChanged(s.cfg.Log)
	return nil
}

func (l folderLoader) scan() error {
	s, d := l.s, l.d
	files, err := l.dir.ReadDir(-1)
	if err != nil && !s.noteScanError(d, err) {
		return err
	}
	slices.SortFunc(files, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	var last string // the name of the leaves that belong to the last data file; they come next
	var lone []string
	for _, f := range files {
		id, ext := parseName(f.Name())
		switch {
		case ext == "" || uint8(id) != l.n:
			s.cfg.Log.Warn("file that does not belong here", "path", filepath.Join(d.folderPath(l.n), f.Name()))
		case ext == chunkExt || ext == shardExt:
			last = id.String() + extensionsOf(ext == shardExt).leaves
			if err := l.loadOrQuarantine(id, ext == shardExt); err != nil {
				return err
			}
		case f.Name() != last:
			lone = append(lone, f.Name())
		}
	}
	for _, name := range lone {
		l.clearOrphanedLeaves(parseName(name))
	}
	return nil
}

// clearOrphanedLeaves clears away leaves whose data file is missing: a creation, a replacement, a
// move or an erasure was interrupted.
func (l folderLoader) clearOrphanedLeaves(id lcfs.ChunkID, name string) {
	ext := extensionsOf(name == shardLeavesExt)
	if _, err := os.Stat(l.d.filePath(id, ext.data)); err == nil {
		return
	}
	l.s.mu.RLock()
	r := l.s.replicas[id]
	l.s.mu.RUnlock()
	isGarbage := l.s.hasTwinOfLeaves(l.d, id, ext)
	if r != nil && !isGarbage {
		_, _, err := r.readLeaves()
		isGarbage = err == nil
	}
	if !isGarbage || os.Remove(l.d.filePath(id, ext.leaves)) != nil {
		l.s.quarantine(l.d, id, ext, errors.New("leaves without a chunk"))
	}
}

// parseName splits the name of a chunk's file into id and extension. ext is "" for any other name.
func parseName(name string) (id lcfs.ChunkID, ext string) {
	ext = filepath.Ext(name)
	id, err := lcfs.ParseChunkID(strings.TrimSuffix(name, ext))
	if err != nil || ext != chunkExt && ext != leavesExt && ext != shardExt && ext != shardLeavesExt {
		return 0, ""
	}
	return id, ext
}

// loadOrQuarantine loads a replica, or quarantines its files if they are invalid. It fails if it
// cannot tell now.
func (l folderLoader) loadOrQuarantine(id lcfs.ChunkID, shard bool) error {
	s, d := l.s, l.d
	r, damage, err := l.readReplica(id, shard)
	if classifyDiskError(err) == sick {
		s.noteScanError(d, err)
	}
	if err != nil && !isInconclusive(err) && shard {
		r, err = l.loadShardWithoutLeaves(id, err)
	} else if err != nil && !isInconclusive(err) {
		r, err = l.loadWithoutLeaves(id, err)
	}
	if isInconclusive(err) {
		return err
	}
	if err != nil {
		s.quarantine(d, id, extensionsOf(shard), err)
		return nil
	}
	s.mu.Lock()
	old := s.replicas[id]
	if old != nil && old.disk() == d && old.IsShard() == shard { // this is a second scan of the folder
		s.mu.Unlock()
		return nil
	}
	if d.failed.Load() && r.state == Good {
		damage = errDiskFailed.Error()
	}
	if old != nil && (old.Epoch > r.Epoch ||
		old.Epoch == r.Epoch && old.loadPriority(s.damaged[old]) > r.loadPriority(damage)) {
		old, r, damage = r, old, s.damaged[old]
	}
	s.replicas[id] = r
	delete(s.damaged, old)
	if damage != "" {
		s.damaged[r] = damage
	}
	s.mu.Unlock()
	// a crash has interrupted a replacement, or a failed disk could not erase the older replica
	if old != nil && (damage != "" || !s.finishInterruptedReplacement(old, r)) {
		if damage == "" && old.isTwinOf(r) && !r.isIntactAndDurable() && !old.disk().failed.Load() {
			old, r = r, old // of the two replicas of a move, the other one may be intact
			s.mu.Lock()
			s.replicas[id] = r
			s.mu.Unlock()
			r.CheckSoon()
		}
		s.quarantine(old.disk(), id, old.fileExtensions(), fmt.Errorf("there is a newer replica on disk %s", r.disk().dir))
	}
	return nil
}

// loadPriority orders replicas of one epoch while they are loaded: a complete replica is better
// than an incomplete one, and after that a whole replica is better than a shard.
func (r *Replica) loadPriority(damage string) (n int) {
	if r.state == Good && damage == "" {
		n += 2
	}
	if !r.IsShard() {
		n++
	}
	return n
}

// finishInterruptedReplacement moves old into the trash if a crash has interrupted its replacement
// by r, and if r is intact on its disk. One of the two must be a shard, or both must be equal. It
// reports whether old is gone.
func (s *Store) finishInterruptedReplacement(old, r *Replica) bool {
	grown := old.Epoch == r.Epoch && !r.IsShard()
	later := old.Epoch < r.Epoch && old.Epoch != 0 && old.Epoch>>48 == r.Epoch>>48
	converted := (old.IsShard() || r.IsShard()) && (grown || later) && r.state == Good && old.Header == r.Header
	return (converted || old.isTwinOf(r)) && !old.disk().failed.Load() && s.settled.Add(1) <= maxSettled &&
		r.isIntactAndDurable() && s.moveToTrash(old) == nil
}

// isInconclusive reports whether an error concerns this machine's resources or the file's owner,
// and says nothing of the file's content.
func isInconclusive(err error) bool { return isTransient(err) || errors.Is(err, fs.ErrPermission) }

// readReplica builds a Replica from the head of its leaves. damage is not "" if the data file has
// the wrong size.
func (l folderLoader) readReplica(id lcfs.ChunkID, shard bool) (r *Replica, damage string, err error) {
	head, checked, err := l.readLeavesHead(id, extensionsOf(shard).leaves)
	if err != nil {
		return nil, "", err
	}
	if h, err := seal.ParseHeader(head.Header[:]); err != nil || h.Chunk != id || head.Part.isShard() != shard {
		return nil, "", lcfs.Errorf("read leaves", lcfs.Corrupt, "the leaves are of another replica, of chunk %s", h.Chunk)
	}
	st, err := l.stat(id, extensionsOf(shard).data)
	if err != nil {
		return nil, "", err
	}
	r = &Replica{store: l.s, ID: id, Header: head.Header, Epoch: head.Epoch, tree: head.Tree,
		state: head.State, root: head.Root, part: head.Part.nilIfWhole()}
	r.placeOn(l.d, st.Mtim.Sec)
	_, size := head.Part.Code.Range(head.Length, head.Part.Shard)
	if head.State == Writing {
		if st.Size < lcfs.ChunkHeaderSize || st.Size > lcfs.MaxChunkSize {
			return nil, "", fmt.Errorf("the chunk file has %d bytes", st.Size)
		}
		r.state, head.Length = Frozen, uint32(st.Size)
	} else if st.Size != int64(size) {
		damage = fmt.Sprintf("the chunk file has %d bytes instead of %d", st.Size, size)
	}
	r.length.Store(head.Length)
	r.checked.Store(max(checked.Unix(), 0))
	return r, damage, nil
}

// loadWithoutLeaves loads a replica whose .leaves file cannot be read; why is the error. A repair
// may still need its bytes. Its epoch is unknown, so the leader does not count the replica, and has
// it repaired or quarantined.
func (l folderLoader) loadWithoutLeaves(id lcfs.ChunkID, why error) (*Replica, error) {
	r := &Replica{store: l.s, ID: id, tree: merkle.BLAKE3, state: Frozen}
	r.placeOn(l.d, 0)
	f, err := os.Open(l.d.chunkFile(id))
	if err != nil {
		return nil, errors.Join(why, err)
	}
	defer f.Close()
	if _, err := io.ReadFull(f, r.Header[:]); err != nil {
		return nil, errors.Join(why, err)
	}
	if h, err := seal.ParseHeader(r.Header[:]); err != nil || h.Chunk != id {
		return nil, errors.Join(why, err)
	}
	st, err := f.Stat()
	if err != nil || st.Size() > lcfs.MaxChunkSize {
		return nil, errors.Join(why, err)
	}
	l.s.cfg.Log.Error("chunk without its leaves", "chunk", id, "disk", l.d.dir, "err", why)
	r.length.Store(uint32(st.Size()))
	return r, nil
}

// loadShardWithoutLeaves is loadWithoutLeaves for a shard. Its file tells neither the chunk's
// header nor the shard's number, so it serves no reads; a copy to this server reuses the bytes that
// it can verify.
func (l folderLoader) loadShardWithoutLeaves(id lcfs.ChunkID, why error) (*Replica, error) {
	st, err := l.stat(id, shardExt)
	if err != nil || st.Size > lcfs.MaxChunkSize {
		return nil, errors.Join(why, err)
	}
	l.s.cfg.Log.Error("shard without its leaves", "chunk", id, "disk", l.d.dir, "err", why)
	r := &Replica{store: l.s, ID: id, tree: merkle.BLAKE3, state: Frozen, part: &Part{}}
	r.placeOn(l.d, 0)
	r.length.Store(uint32(st.Size))
	return r, nil
}
