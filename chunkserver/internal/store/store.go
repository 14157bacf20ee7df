package store

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	chunkExt       = ".chunk"
	leavesExt      = ".leaves"
	shardExt       = ".shard"
	shardLeavesExt = ".shardleaves"

	defaultMaxOpen = 512
)

// Config configures a Store.
type Config struct {
	Owner
	Disks     []string // directories that Format has prepared
	FastDisks []string // those of Disks that take the new chunks
	// Unusable has those of Disks that the store must not touch, by their directories. They count
	// as failed.
	Unusable map[string]Sick
	// ComparePositions orders the positions that the disks have; nil = bytes.Compare.
	ComparePositions func(a, b []byte) int
	Log              *slog.Logger
	Loops            *wait.Loops // nil unless the volume is local
	// Fault has the points store.create, .sync, .finalize, .leaves, .copy, .move, .version,
	// .place, .replace and .erase.
	Fault *fault.Set
	// TrashLife is how long an erased replica is kept, unless the disk is nearly full. 0 = one
	// minute.
	TrashLife time.Duration
	// Patience is how long a writer waits for a disk before the disk counts as hanging. 0 = 30
	// seconds.
	Patience time.Duration
}

// Store manages all disks of a chunkserver. Store is safe for concurrent use.
type Store struct {
	// Position records how far the masters' log had come, because a later leader may have an older
	// log.
	Position Position

	cfg      Config
	disks    []*disk
	fence    fence
	notes    sync.Map // the newest content of each note, by its name: see SaveNote
	stop     chan struct{}
	stopping sync.Once // closes stop
	// loading counts the disks that are being loaded; loaded is closed when it reaches 0.
	loading atomic.Int32
	loaded  chan struct{}
	// settled counts the replicas that loading has read in order to end a replacement.
	settled atomic.Int32
	// listings counts how often a disk's quarantine was listed.
	listings atomic.Uint64
	// toCheck queues the replicas on which a read has failed.
	toCheck chan *Replica
	// maxOpen is how many files of finalized replicas stay open for reading.
	maxOpen int
	recent  pageCacheWindow
	done    sync.WaitGroup
	turns   sync.Mutex // guards disk.credit

	mu       sync.RWMutex
	replicas map[lcfs.ChunkID]*Replica    // guarded by mu
	open     map[*Replica]struct{}        // finalized replicas with an open file; guarded by mu
	damaged  map[*Replica]string          // with the reason; guarded by mu
	erased   map[lcfs.ChunkID]eraseRecord // recent erasures; guarded by mu
}

// Open locks the disks and starts loading their replicas. Replicas that were Writing become Frozen.
func Open(cfg Config) (*Store, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.TrashLife == 0 {
		cfg.TrashLife = time.Minute
	}
	if cfg.Patience == 0 {
		cfg.Patience = 30 * time.Second
	}
	if cfg.ComparePositions == nil {
		cfg.ComparePositions = bytes.Compare
	}
	s := &Store{cfg: cfg, maxOpen: defaultMaxOpen, stop: make(chan struct{}), loaded: make(chan struct{}),
		replicas: map[lcfs.ChunkID]*Replica{},
		open:     map[*Replica]struct{}{}, damaged: map[*Replica]string{}, erased: map[lcfs.ChunkID]eraseRecord{},
		toCheck: make(chan *Replica, maxToCheck), recent: pageCacheWindow{limit: keepCached}}
	err := s.openDisks()
	if err == nil {
		err = s.openFence()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	s.Position.open(s)
	s.done.Go(s.expireTrash)
	s.done.Go(func() { s.Position.savePeriodically(s) })
	s.loading.Store(int32(len(s.disks)))
	for _, d := range s.disks {
		s.done.Go(func() { s.loadDisk(d) })
		if d.lock != nil {
			s.done.Go(func() { s.watchDisk(d) })
			s.done.Go(func() { s.watchQuarantine(d) })
		}
	}
	if len(s.disks) > 1 {
		s.done.Go(s.runMover)
	}
	return s, nil
}

// openDisks locks the disks. A disk that is missing or has failed costs only that disk, unless no
// other one is left.
func (s *Store) openDisks() error {
	const op = "open disk"
	hasDisk := false
	for _, dir := range s.cfg.Disks {
		if problem, isUnusable := s.cfg.Unusable[dir]; isUnusable {
			s.addUnusableDisk(problem)
			continue
		}
		d, err := openDisk(dir, s.cfg.Owner)
		if HasFailed(err) {
			s.addUnusableDisk(DescribeFailure(dir, err))
			continue
		} else if err != nil {
			return err
		}
		d.fast = slices.Contains(s.cfg.FastDisks, dir)
		s.disks, hasDisk = append(s.disks, d), true
		if err := s.removeTempFiles(d); err != nil {
			return lcfs.E(op, lcfs.KindOf(err), err)
		}
	}
	if len(s.disks) == 0 {
		return lcfs.Errorf(op, lcfs.Invalid, "no disk given")
	}
	if first := s.disks[0]; !hasDisk {
		return lcfs.Errorf(op, lcfs.IO, "no disk can be used: %s: %s", first.dir, first.describeProblem())
	}
	return s.refuseCopiedDisks()
}

func (s *Store) addUnusableDisk(problem Sick) {
	s.cfg.Log.Error("disk cannot be used: the server runs on its other disks", "disk", problem.Dir, "err", problem.Why)
	d := &disk{dir: problem.Dir}
	d.setFailed(problem.Why)
	d.isAway.Store(true)
	s.disks = append(s.disks, d)
}

func (s *Store) unlockDisks() {
	for _, d := range s.disks {
		if d.lock != nil {
			_ = osdisk.Unlock(d.lock)
		}
	}
}

// Stop releases all callers that wait for loading. Close must follow.
func (s *Store) Stop() { s.stopping.Do(func() { close(s.stop) }) }

// Close closes the store, which must no longer be in use. It syncs nothing.
func (s *Store) Close() {
	s.Stop()
	s.done.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.replicas {
		if f := r.file.Load(); f != nil {
			f.Close()
		}
	}
	s.unlockDisks()
}

// Get returns a replica. While the store is being loaded, it may wait for a folder. Kind NotFound.
func (s *Store) Get(id lcfs.ChunkID) (*Replica, error) {
	s.awaitFolderOf(id)
	s.mu.RLock()
	r := s.replicas[id]
	s.mu.RUnlock()
	if r == nil {
		return nil, &lcfs.Error{Op: "find", Kind: lcfs.NotFound, Chunk: id}
	}
	return r, nil
}

// inUse reports whether the replica is in use: not erased, and not replaced by a copy.
func (r *Replica) inUse() bool {
	r.store.mu.RLock()
	defer r.store.mu.RUnlock()
	return r.store.replicas[r.ID] == r
}

// DiskOf returns the directory of the disk that has a replica.
func DiskOf(r *Replica) string { return r.disk().dir }

// Usage is the state of all disks together, in bytes. Failed disks add nothing to Free. Other sick
// disks do, because they may recover.
type Usage struct {
	Capacity, Used, Free int64
	Quarantined          int64 // the part of Used that is in quarantine
	Resting              int64 // the part of Free that is on sick disks
	Chunks, Damaged      int
	Disks                []DiskUsage
	Sick                 []Sick

	// These describe the fast disks that have not failed. FastReach is the least age of a replica
	// that leaves its disk next, or 0.
	FastCapacity, FastUsed int64
	FastReach              time.Duration
}

// DiskUsage is the state of one disk, in bytes.
type DiskUsage struct {
	Dir                  string
	Capacity, Used, Free int64
	Quarantined          int64
	Sick                 bool

	// These are zero for a disk that has failed.
	Full          bool          // it has no room for a chunk; a fast disk makes room by itself, and is never full
	RecentDamages int           // damaged replicas, until a day after the last one
	Stalled       time.Duration // see diskstall.Meter.Stalled
	BusyPercent   uint32        // see diskstall.Meter.BusyPercent
}

// Usage returns the current state of the disks.
func (s *Store) Usage() (u Usage) {
	for _, d := range s.disks {
		capacity, free := d.capacityAndFree()
		free += d.trash.Load()
		failed, why := d.failed.Load(), d.describeProblem()
		own := DiskUsage{Dir: d.dir, Capacity: capacity, Used: max(0, capacity-free), Free: free,
			Quarantined: d.quarantined.Load(), Sick: why != ""}
		if !failed {
			own.Full, own.RecentDamages = !d.fast && capacity > 0 && free < roomForChunk, d.damage.count()
			own.Stalled, own.BusyPercent = d.stalls.Stalled(), d.stalls.BusyPercent()
		}
		u.Disks = append(u.Disks, own)
		u.Quarantined += d.quarantined.Load()
		u.Capacity += capacity
		u.Used += max(0, capacity-free)
		if !failed {
			u.Free += free
		}
		if d.fast && !failed {
			u.FastCapacity, u.FastUsed = u.FastCapacity+capacity, u.FastUsed+max(0, capacity-free)
			if since := d.since.Load(); since != 0 {
				age := max(time.Since(time.Unix(since, 0)), time.Second)
				u.FastReach = min(cmp.Or(u.FastReach, age), age)
			}
		}
		if why != "" {
			u.Sick = append(u.Sick, Sick{Dir: d.dir, Failed: failed, Missing: s.cfg.Unusable[d.dir].Missing, Why: why})
			if !failed {
				u.Resting += free
			}
		}
	}
	s.mu.RLock()
	u.Chunks, u.Damaged = len(s.replicas), len(s.damaged)
	s.mu.RUnlock()
	return u
}

// beginDiskWait records that an operation waits for a disk, until end is called. The disk hangs
// while any operation has waited longer than Patience, not counting stalls of the process.
func (s *Store) beginDiskWait(d *disk) (end func()) {
	late := wait.AfterFunc(s.cfg.Patience, func() {
		if d.late.Add(1) == 1 {
			s.cfg.Log.Error("disk does not answer: no new chunks are written to it until it does", "disk", d.dir)
		}
	})
	endWrite := d.stalls.BeginWrite()
	return func() {
		endWrite()
		if !late.Stop() && d.late.Add(-1) == 0 {
			s.cfg.Log.Info("disk answers again", "disk", d.dir)
		}
	}
}

// Hangs returns an error of Kind Unavailable if the chunk lies, or is being created, on a hanging
// disk.
func (s *Store) Hangs(id lcfs.ChunkID) error {
	if r, err := s.Get(id); err == nil && r.disk().isHanging() {
		return r.wrapError("write", lcfs.Unavailable, errHangs)
	}
	return nil
}

// watchDisk checks periodically, until Close, whether a disk was removed or has become read-only.
// Open files may keep working then, so nothing else might show the failure. Only a write shows that
// a disk hangs, so each disk also gets a new pulseNote now and then. The disk of a local volume
// gets none, so that it can spin down.
func (s *Store) watchDisk(d *disk) {
	tick := s.cfg.Loops.NewTicker(diskPace)
	defer tick.Stop()
	pulse := s.cfg.Loops.NewTicker(pulsePace)
	defer pulse.Stop()
	for {
		select {
		case now := <-pulse.C:
			if s.cfg.Loops == nil {
				s.notes.Store(pulseNote, fmt.Appendln(nil, now.Truncate(pulsePace).Unix()))
			}
		case <-tick.C:
			s.writeLackingNotes(d)
		case <-d.checkNow:
		case <-s.stop:
			return
		}
		end := s.beginDiskWait(d)
		d.isAway.Store(d.checkIdentity() != nil)
		if !d.failed.Load() {
			if err := d.checkPresent(); err != nil && !isTransient(err) {
				s.failDisk(d, err)
			}
		}
		s.saveDamage(d)
		end()
	}
}

// failDisk marks a disk as failed for good. Its replicas can still be read, but count as damaged.
func (s *Store) failDisk(d *disk, why error) {
	if !d.setFailed(describeCause(why)) {
		return
	}
	s.writeFailedMarker(d, why)
	s.done.Go(func() { // the caller may hold a replica's mu
		for _, r := range s.loadedReplicas(d) { // loading marks the replicas that it finds later
			r.mu.Lock() // so that a replica being finalized is not missed
			if r.disk() == d {
				s.markDamaged(r, errDiskFailed.Error())
			}
			r.mu.Unlock()
		}
	})
}

// writeFailedMarker writes the file that keeps the disk failed after a restart, if the disk still
// takes a write. It does not write to another disk that has been mounted in the same place.
func (s *Store) writeFailedMarker(d *disk, why error) {
	s.cfg.Log.Error("disk has failed: nothing more is written to it", "disk", d.dir, "err", why)
	err := d.checkIdentity()
	if err == nil {
		err = replaceFile(d.path("tmp"), d.dir, failedFile, []byte(describeCause(why)+"\n"), time.Time{})
	}
	if err != nil {
		s.cfg.Log.Error("cannot note that the disk has failed", "disk", d.dir, "err", err)
	}
}
