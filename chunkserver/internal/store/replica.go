package store

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

const (
	firstReserve = 1 << 20 // bytes; doubles up to maxReserve
	maxReserve   = 16 << 20
	spareFiles   = 64      // inodes that stay free on a disk, as lcfs.DiskSpare bytes do
	scanBuffer   = 1 << 20 // a multiple of lcfs.LeafSize
)

// Replica is one chunk, or one shard of it, on one disk. Replica is safe for concurrent use;
// appends must come in order.
type Replica struct {
	ID     lcfs.ChunkID
	Header [lcfs.ChunkHeaderSize]byte
	Epoch  lcfs.Epoch

	store *Store
	home  atomic.Pointer[disk] // changed only by moveTo, under mu
	moves atomic.Uint32        // grows after each change of home, before the earlier files go
	tree  merkle.Algo
	part  *Part // nil for a whole replica; zero for a shard whose .shardleaves file is lost
	state State // guarded by mu; changed by setState

	doubted atomic.Bool   // set by CheckSoon
	length  atomic.Uint32 // of the chunk; changed under mu
	checked atomic.Int64  // when Check last found the replica intact, in Unix seconds; 0: never
	// when the replica was created or finalized, and when a mount last read it, in Unix seconds
	written, read atomic.Int64
	file          atomic.Pointer[os.File]
	// syncing is held during a sync: of two concurrent syncs, the kernel reports lost bytes to only
	// one.
	syncing sync.Mutex

	mu       sync.Mutex
	root     lcfs.Hash    // set if Good; guarded like state
	writer   *os.File     // the file, from Create until Finalize; guarded by mu
	hashed   *merkle.Tree // while Writing: over [0, length) and the last Reserve; guarded by mu
	reserved int64        // end of the reserved space; guarded by mu
	recent   int64        // end of the bytes given to Store.recent; guarded by mu

	status sync.Mutex // also guards state and root: Status must not wait for a hanging disk
}

func (r *Replica) disk() *disk { return r.home.Load() }

// placeOn completes a new Replica.
func (r *Replica) placeOn(d *disk, written int64) {
	r.home.Store(d)
	r.written.Store(written)
}

// Salt returns the chunk's salt. The salt is zero for a shard whose .shardleaves file is lost.
func (r *Replica) Salt() lcfs.Salt {
	h, _ := seal.ParseHeader(r.Header[:])
	return h.Salt
}

// setState changes the state. mu is held.
func (r *Replica) setState(s State, root lcfs.Hash) {
	r.status.Lock()
	defer r.status.Unlock()
	r.state, r.root = s, root
}

// wrapError wraps why. A system error without a Kind becomes Unavailable if it is transient, and
// otherwise IO.
func (r *Replica) wrapError(op string, k lcfs.Kind, why error) error {
	if k == lcfs.Other && isTransient(why) {
		k = lcfs.Unavailable
	} else if k == lcfs.Other {
		k = lcfs.IO
	}
	return &lcfs.Error{Op: op, Kind: k, Chunk: r.ID, Err: why}
}

// noteWriteError is like wrapError, and also counts the failed write against the replica's disk.
func (r *Replica) noteWriteError(op string, why error) error {
	return r.wrapError(op, lcfs.KindOf(why), r.store.noteWriteResult(r.disk(), why))
}

// Create creates an empty, writable replica: it syncs header, file and directory, and reserves
// space. If an identical replica exists and is still empty, Create returns that one. Kinds: Exist;
// NotFound if the replica has already been erased; NoSpace; IO; Unavailable if no disk answers,
// or beside a move.
func (s *Store) Create(header [lcfs.ChunkHeaderSize]byte, epoch lcfs.Epoch, tree merkle.Algo) (*Replica, error) {
	const op = "create"
	h, err := seal.ParseHeader(header[:])
	if err != nil {
		return nil, err
	}
	s.awaitFolderOf(h.Chunk)
	d, err := s.chooseDisk(true)
	if err != nil {
		return nil, err
	}
	r := &Replica{ID: h.Chunk, Header: header, Epoch: epoch, store: s, tree: tree, state: Writing,
		hashed: merkle.NewTree(tree)}
	r.placeOn(d, time.Now().Unix())
	r.mu.Lock()
	defer r.mu.Unlock()
	s.mu.Lock()
	old := s.replicas[h.Chunk]
	late := epoch <= s.erased[h.Chunk].epoch
	moving := r.refuseBesideMove(op)
	if old == nil && !late && moving == nil {
		s.replicas[h.Chunk] = r
	}
	s.mu.Unlock()
	if late {
		return nil, r.wrapError(op, lcfs.NotFound, errErased)
	}
	if old != nil {
		old.mu.Lock()
		defer old.mu.Unlock()
		if old.Header == header && old.Epoch == epoch && old.tree == tree && old.state == Writing &&
			old.hashed.Len() == lcfs.ChunkHeaderSize {
			return old, nil
		}
		return nil, r.wrapError(op, lcfs.Exist, nil)
	}
	if moving != nil {
		return nil, moving
	}
	if err := r.create(); err != nil {
		r.setState(Frozen, lcfs.Hash{})
		s.mu.Lock()
		delete(s.replicas, r.ID)
		s.mu.Unlock()
		return nil, r.noteWriteError(op, err)
	}
	return r, nil
}

func (r *Replica) create() (err error) {
	defer r.store.beginDiskWait(r.disk())()
	leaves, chunk := r.disk().leavesFile(r.ID), r.disk().chunkFile(r.ID)
	defer func() {
		if err != nil {
			os.Remove(chunk)
			os.Remove(leaves)
		}
	}()
	if err := errors.Join(r.store.cfg.Fault.At("store.create"), r.disk().makeChunkDir(r.ID)); err != nil {
		return err
	}
	head := leavesHead{Tree: r.tree, State: Writing, Epoch: r.Epoch, Header: r.Header}
	l, err := os.OpenFile(leaves, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer l.Close()
	f, err := os.OpenFile(chunk, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			f.Close()
		}
	}()
	if err := r.reserveSpace(f, firstReserve); err != nil {
		return err
	}
	if _, err := l.Write(head.appendTo(nil)); err != nil {
		return err
	}
	if _, err := f.Write(r.Header[:]); err != nil {
		return err
	}
	if err := errors.Join(l.Sync(), f.Sync(), osdisk.SyncDir(r.disk().chunkDir(r.ID))); err != nil {
		return err
	}
	r.reserved = firstReserve
	r.writer = f
	r.file.Store(f)
	r.hashed.Write(r.Header[:])
	r.length.Store(lcfs.ChunkHeaderSize)
	return nil
}

// Reserve is the first half of an append, before the bytes are forwarded. It reserves space for p
// at off, which must be the replica's end, and returns the root over the replica and p. If Append
// does not follow, the replica takes no further append. Kinds: ChunkClosed if the replica takes no
// appends, Conflict if it does not end at off, NoSpace, IO.
//
// leaves are hashes that this process has computed from p, as for merkle.Tree.WriteHashed.
func (r *Replica) Reserve(off uint32, p []byte, leaves ...lcfs.Hash) (root lcfs.Hash, err error) {
	const op = "append"
	defer r.store.beginDiskWait(r.disk())()
	r.mu.Lock()
	defer r.mu.Unlock()
	end := int64(off) + int64(len(p))
	switch {
	case r.state != Writing:
		return root, r.wrapError(op, lcfs.ChunkClosed, nil)
	case r.disk().failed.Load():
		return root, r.wrapError(op, lcfs.IO, errDiskFailed)
	case end > lcfs.MaxChunkSize:
		return root, r.wrapError(op, lcfs.Limit, nil)
	case off != r.length.Load() || int64(off) != r.hashed.Len():
		r.freeze()
		return root, r.wrapError(op, lcfs.Conflict, errEnd)
	case end > r.reserved:
		if err := r.reserveAhead(end); err != nil {
			return root, r.noteWriteError(op, err)
		}
	}
	r.hashed.WriteHashed(p, leaves)
	return r.hashed.Root(), nil
}

// reserveAhead reserves space up to end and, if the disk has room, for some further appends. mu is
// held.
func (r *Replica) reserveAhead(end int64) error {
	to := min(max(end, r.reserved+min(r.reserved, maxReserve)), lcfs.MaxChunkSize)
	err := r.reserveSpace(r.writer, to)
	if err != nil && to > end {
		to = end
		err = r.reserveSpace(r.writer, to)
	}
	if err == nil {
		r.reserved = to
	}
	return err
}

// reserveSpace reserves space up to an offset, and empties the trash if necessary. mu is held.
func (r *Replica) reserveSpace(f *os.File, to int64) error {
	try := func() error {
		if _, free := r.disk().capacityAndFree(); free < to-r.reserved+lcfs.DiskSpare {
			return unix.ENOSPC
		}
		return preallocate(f, r.reserved, to)
	}
	err := try()
	if errors.Is(err, unix.ENOSPC) && r.disk().trash.Load() > 0 {
		r.store.emptyTrashOf(context.Background(), r.disk(), 0)
		err = try()
	}
	return err
}

var (
	errDiskFailed = errors.New("its disk has failed")
	errGap        = errors.New("the bytes before it are missing")
	errEnd        = errors.New("the append does not begin where the replica ends")
	errOther      = errors.New("other bytes are there already")
	errRoot       = errors.New("the bytes do not have this root")
)

// Append writes the bytes of the preceding Reserve. Kinds: ChunkClosed, IO.
func (r *Replica) Append(off uint32, p []byte) error {
	const op = "append"
	defer r.store.beginDiskWait(r.disk())()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.state != Writing {
		return r.wrapError(op, lcfs.ChunkClosed, nil)
	}
	if _, err := r.writer.WriteAt(p, int64(off)); err != nil {
		r.freeze()
		return r.noteWriteError(op, err)
	}
	r.length.Store(off + uint32(len(p)))
	return nil
}

// freeze ends appending. mu is held. The file stays open: Finalize syncs it.
func (r *Replica) freeze() {
	if r.state == Writing {
		r.setState(Frozen, lcfs.Hash{})
		r.hashed = nil
	}
}

// Verify is the first half of a sync: it compares root with the root over [0, upTo), and freezes
// the replica if they differ. Flush must follow. Kinds: ChunkClosed, Corrupt, RangeInvalid if the
// replica is shorter, IO.
func (r *Replica) Verify(upTo uint32, root lcfs.Hash) error {
	const op = "sync"
	defer r.store.beginDiskWait(r.disk())()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.state != Writing {
		return r.wrapError(op, lcfs.ChunkClosed, nil)
	}
	got, err := r.rootAt(upTo)
	if err == nil && got != root {
		r.freeze()
		err = r.wrapError(op, lcfs.Corrupt, errRoot)
	}
	return err
}

// Flush syncs all earlier appends to the disk. Kinds: ChunkClosed; IO if the disk has failed.
func (r *Replica) Flush() error {
	defer r.store.beginDiskWait(r.disk())()
	r.mu.Lock()
	p := fileRange{r.writer, r.recent, int64(r.length.Load()) - r.recent}
	if p.n >= dropAtOnce {
		r.recent += p.n
	}
	r.mu.Unlock()
	if p.file == nil {
		return r.wrapError("sync", lcfs.ChunkClosed, nil)
	}
	err := r.syncFile("sync", p.file)
	if err == nil && p.n >= dropAtOnce {
		r.store.recent.add(p)
	}
	return err
}

func (r *Replica) syncFile(op string, file *os.File) error {
	r.syncing.Lock()
	defer r.syncing.Unlock()
	if r.disk().failed.Load() {
		return r.wrapError(op, lcfs.IO, errDiskFailed)
	}
	err := r.store.cfg.Fault.At("store.sync")
	if err == nil {
		err = fdatasync(file)
	}
	if errors.Is(err, os.ErrClosed) {
		// finalized or erased meanwhile, which is no fault of the disk
		return r.wrapError(op, lcfs.ChunkClosed, nil)
	}
	if err != nil {
		r.store.failDisk(r.disk(), err)
		return r.wrapError(op, lcfs.IO, err)
	}
	r.store.Position.active.Store(true)
	return nil
}

// rootAt returns the root over the first n bytes of a replica that is Writing. mu is held.
func (r *Replica) rootAt(n uint32) (lcfs.Hash, error) {
	if int64(n) == r.hashed.Len() && n == r.length.Load() {
		return r.hashed.Root(), nil
	}
	leaves, err := r.leavesAt(n)
	if err != nil {
		return lcfs.Hash{}, err
	}
	return merkle.RootOf(r.tree, leaves), nil
}

// leavesAt returns the leaves over the first n bytes of a replica that is Writing. mu is held.
func (r *Replica) leavesAt(n uint32) ([]lcfs.Hash, error) {
	if n > r.length.Load() {
		return nil, r.wrapError("hash", lcfs.RangeInvalid, errGap)
	}
	leaves := r.hashed.Leaves()[:merkle.LeafCount(int64(n))]
	if part := n % lcfs.LeafSize; part != 0 && int64(n) != r.hashed.Len() {
		b := make([]byte, part)
		if _, err := r.writer.ReadAt(b, int64(n-part)); err != nil {
			return nil, r.wrapError("hash", lcfs.IO, err)
		}
		leaves[len(leaves)-1] = merkle.LeafHash(r.tree, b)
	}
	return leaves, nil
}

// Length returns how many bytes of the chunk can be read or, for a shard, the chunk's length.
func (r *Replica) Length() uint32 { return r.length.Load() }

// Status returns the state, the length and, for a Good replica, the root. A replica is not Good
// until Finalize has finished.
func (r *Replica) Status() (State, uint32, lcfs.Hash) {
	r.status.Lock()
	defer r.status.Unlock()
	return r.state, r.length.Load(), r.root
}
