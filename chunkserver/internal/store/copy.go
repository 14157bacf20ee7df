package store

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

// Copy is a replica that is being built leaf by leaf, from other servers and from an earlier local
// replica. It is invisible until Finish. Leaves are numbered from the start of the new file. Not
// safe for concurrent use.
type Copy struct {
	Target
	replica *Replica
	file    *os.File
	leaves  []lcfs.Hash // of the new file
	written []bool      // by leaf
	// unverified is set while the leaves of a parity shard are not known: see Verify.
	unverified bool
}

// Target describes the replica that a copy makes.
type Target struct {
	Header [lcfs.ChunkHeaderSize]byte
	Epoch  lcfs.Epoch
	Tree   merkle.Algo
	Length uint32 // of the chunk, like Root and Leaves
	Root   lcfs.Hash
	Leaves []lcfs.Hash
	Part   Part
	Grow   bool // the whole replica replaces the shard of the same epoch
}

var (
	errNewer   = errors.New("a replica of this or a later epoch is here")
	errNoShard = errors.New("the shard that is to grow is not here")
)

// BeginCopy starts a copy of a closed chunk. No other copy of that chunk may be in progress, and
// Finish or Abort must follow. Kinds: Corrupt if the leaves do not match root and length; Invalid
// if the chunk cannot have the shard; NoSpace; IO; those of Admits.
func (s *Store) BeginCopy(t Target) (*Copy, error) {
	const op = "copy"
	h, err := seal.ParseHeader(t.Header[:])
	if err != nil {
		return nil, err
	}
	if t.Length > lcfs.MaxChunkSize || int64(len(t.Leaves)) != merkle.LeafCount(int64(t.Length)) ||
		merkle.RootOf(t.Tree, t.Leaves) != t.Root {
		return nil, &lcfs.Error{Op: op, Kind: lcfs.Corrupt, Chunk: h.Chunk, Err: errRoot}
	}
	if t.Part != (Part{}) && (t.Grow || !t.Part.isShardOf(t.Length)) {
		return nil, &lcfs.Error{Op: op, Kind: lcfs.Invalid, Chunk: h.Chunk}
	}
	if err := s.Admits(h.Chunk, &t); err != nil {
		return nil, err
	}
	d, err := s.chooseDisk(false)
	if err != nil {
		return nil, err
	}
	r := &Replica{ID: h.Chunk, Header: t.Header, Epoch: t.Epoch, store: s, tree: t.Tree, state: Good,
		root: t.Root, part: t.Part.nilIfWhole()}
	r.placeOn(d, time.Now().Unix())
	r.length.Store(t.Length)
	f, err := os.OpenFile(r.tempPath(), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, r.noteWriteError(op, err)
	}
	off, size := t.Part.Code.Range(t.Length, t.Part.Shard)
	n := merkle.LeafCount(int64(size))
	c := &Copy{Target: t, replica: r, file: f, leaves: t.Leaves[off/lcfs.LeafSize:][:n], written: make([]bool, n)}
	if t.Part.isParity() {
		c.leaves, c.unverified = make([]lcfs.Hash, n), true
	}
	if err := r.reserveSpace(f, int64(size)); err != nil {
		c.Abort()
		return nil, r.noteWriteError(op, err)
	}
	return c, nil
}

// Admits checks whether a copy may replace the chunk's present replica, if any. It ignores the
// leaves of t. Kinds: Exist if a replica of this or a later epoch is here; NotFound if the shard
// that is to grow is not here, or if the new shard has been erased already.
func (s *Store) Admits(id lcfs.ChunkID, t *Target) error {
	old, _ := s.Get(id)
	s.mu.RLock()
	late := t.Epoch <= s.erased[id].epoch
	s.mu.RUnlock()
	same := old != nil && old.Epoch == t.Epoch && old.Header == t.Header
	switch {
	case t.Grow && (!same || !old.IsShard()):
		return &lcfs.Error{Op: "copy", Kind: lcfs.NotFound, Chunk: id, Err: errNoShard}
	case late && (t.Grow || t.Part.isShard()):
		return &lcfs.Error{Op: "copy", Kind: lcfs.NotFound, Chunk: id, Err: errErased}
	case same && !t.Grow || old != nil && old.Epoch > t.Epoch:
		return &lcfs.Error{Op: "copy", Kind: lcfs.Exist, Chunk: id, Err: errNewer}
	}
	return nil
}

func (r *Replica) tempPath() string {
	return r.disk().path("tmp", r.ID.String()+r.fileExtensions().data)
}

// Write writes leaf i. Kind Corrupt means that the bytes are wrong: try another source. After IO or
// NoSpace, give up. Wrong parity may show only in Verify.
func (c *Copy) Write(i int, p []byte) error {
	const op = "copy"
	switch {
	case i < 0 || i >= len(c.leaves):
		return c.replica.wrapError(op, lcfs.Corrupt, errOther)
	case c.unverified:
		c.leaves[i] = merkle.LeafHash(c.replica.tree, p)
	case merkle.LeafHash(c.replica.tree, p) != c.leaves[i]:
		return c.replica.wrapError(op, lcfs.Corrupt, errOther)
	}
	if _, err := c.file.WriteAt(p, int64(i)*lcfs.LeafSize); err != nil {
		return c.replica.noteWriteError(op, err)
	}
	c.written[i] = true
	return nil
}

// Verify reports whether all leaves are written and right. A parity shard has only a root to
// compare with. If that differs, Verify does not know which leaves are wrong, so all leaves are
// missing again.
func (c *Copy) Verify() bool {
	complete := !slices.Contains(c.written, false)
	if c.unverified {
		if c.unverified = !complete || merkle.RootOf(c.Tree, c.leaves) != c.Part.parityRoot(); c.unverified {
			clear(c.written)
		}
	}
	return complete && !c.unverified
}

// Reuse copies the intact leaves of an earlier local replica of the chunk, and returns their
// number. It tries the file of a shard as the new shard whatever its number is, because the number
// may be lost, or left over from the shard before.
func (c *Copy) Reuse(old *Replica) (n int) {
	off, size := c.Part.Code.Range(c.Length, c.Part.Shard)
	read := old.ReadAt
	if old.IsShard() && c.Part.isShard() {
		off, read = 0, old.ReadFile
	} else if c.Part.isParity() {
		return 0
	}
	if c.unverified && old.Part() == c.Part {
		if h, leaves, err := old.readLeaves(); err == nil && h.Length == c.Length && h.Tree == c.Tree {
			c.leaves, c.unverified = leaves[len(c.Leaves):], false
		}
	}
	b := make([]byte, lcfs.LeafSize)
	for i := range c.leaves {
		b = b[:min(lcfs.LeafSize, int(size)-i*lcfs.LeafSize)]
		if read(b, off+uint32(i)*lcfs.LeafSize) == nil && c.Write(i, b) == nil {
			n++
		}
	}
	if c.unverified && !c.Verify() {
		return 0
	}
	return n
}

// Missing returns the first run of unwritten leaves from leaf i on, at most limit leaves long. n is
// 0 if there is none.
func (c *Copy) Missing(i, limit int) (first, n int) {
	for i < len(c.written) && c.written[i] {
		i++
	}
	for i+n < len(c.written) && n < limit && !c.written[i+n] {
		n++
	}
	return i, n
}

// Finish syncs the copy and makes it replace an earlier replica of the chunk. The earlier replica
// stays until then, because it may hold the only intact copy of some leaf. Kinds: RangeInvalid if
// leaves are missing; Corrupt if parity does not have its root; IO, NoSpace; Unavailable beside a
// move; those of Admits.
func (c *Copy) Finish() (err error) {
	const op = "copy"
	r := c.replica
	defer func() {
		if err != nil {
			c.Abort()
		}
	}()
	if slices.Contains(c.written, false) {
		return r.wrapError(op, lcfs.RangeInvalid, errGap)
	}
	if !c.Verify() {
		return r.wrapError(op, lcfs.Corrupt, errRoot)
	}
	if err := c.file.Sync(); err != nil {
		r.store.failDisk(r.disk(), err)
		return r.wrapError(op, lcfs.IO, err)
	}
	r.store.Position.noteCopy(r)
	old, _ := r.store.Get(r.ID)
	if old != nil {
		old.mu.Lock() // keeps other goroutines from changing or erasing its files
		defer old.mu.Unlock()
		if !old.inUse() {
			old = nil
		}
	}
	if err := cmp.Or(r.store.Admits(r.ID, &c.Target), r.refuseBesideMove(op)); err != nil {
		return err
	}
	if err := r.quarantineIfLonger(old, c.Length); err != nil {
		return r.noteWriteError(op, err)
	}
	if err := c.installFiles(old); err != nil {
		return r.noteWriteError(op, err)
	}
	r.file.Store(c.file)
	r.mu.Lock() // an erasure waits until the earlier replica is gone, too
	defer r.mu.Unlock()
	r.store.mu.Lock()
	r.store.replicas[r.ID] = r // in one step: no inventory may miss a shard that grows
	r.store.mu.Unlock()
	r.store.trackOpenFile(r)
	r.disk().writing.reset()
	if old != nil {
		r.retireReplaced(old)
	}
	return nil
}

// installFiles moves the copy's files to their final names, durably.
func (c *Copy) installFiles(old *Replica) error {
	r := c.replica
	if err := errors.Join(r.store.cfg.Fault.At("store.copy"), r.disk().makeChunkDir(r.ID)); err != nil {
		return err
	}
	if r.IsShard() {
		if err := r.store.raiseVersionForShards(r.disk()); err != nil {
			return err
		}
	}
	if r.IsShard() || old != nil && old.IsShard() {
		return c.installCodedFiles(old)
	}
	if err := os.Rename(r.tempPath(), r.dataFile()); err != nil {
		return err
	}
	return r.writeLeaves(c.Length, c.Root, c.leaves) // syncs the directory
}

// installCodedFiles is installFiles for a replica that is a shard or replaces one. Both files are
// complete before either is moved, because the old file may have other bytes than the new one.
func (c *Copy) installCodedFiles(old *Replica) (err error) {
	r, leaves := c.replica, c.Leaves
	if c.Part.isParity() {
		leaves = slices.Concat(leaves, c.leaves)
	}
	staged := r.disk().path("tmp", filepath.Base(r.leavesFile()))
	defer os.Remove(staged)
	if err := r.writeLeavesIn(r.disk().path("tmp"), c.Length, c.Root, leaves); err != nil {
		return err
	}
	// Over an earlier file the leaves come last, or a crash would leave the new epoch on old bytes.
	// Otherwise they come first: a start cannot tell whether bytes without leaves are garbage.
	moves := [][2]string{{r.tempPath(), r.dataFile()}, {staged, r.leavesFile()}}
	_, err = os.Lstat(r.dataFile())
	free := errors.Is(err, os.ErrNotExist)
	if free {
		slices.Reverse(moves)
	}
	overwrites := old != nil && old.dataFile() == r.dataFile()
	if overwrites && old.Part() != r.Part() {
		old.resetChecked() // between the moves, its leaves do not match the file
	}
	for _, move := range moves {
		if err = r.moveFileDurably(move[0], move[1]); err != nil {
			break
		}
	}
	if err != nil && overwrites {
		old.CheckSoon()
	} else if err != nil && free {
		os.Remove(r.dataFile())
		os.Remove(r.leavesFile())
	}
	return err
}

// moveFileDurably renames a file into the replica's folder, durably.
func (r *Replica) moveFileDurably(from, to string) error {
	if err := r.store.cfg.Fault.At("store.place"); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return osdisk.SyncDir(r.disk().chunkDir(r.ID))
}

// retireReplaced takes the replica that r has replaced out of use, and frees its space. old.mu is
// held.
func (r *Replica) retireReplaced(old *Replica) {
	if old.dataFile() != r.dataFile() {
		r.retireFiles(old)
	}
	r.store.unregisterReplica(old)
}

// retireFiles moves the files of the replica that r has replaced into the trash.
func (r *Replica) retireFiles(old *Replica) {
	s := r.store
	err := s.cfg.Fault.At("store.replace")
	if err == nil {
		err = s.moveToTrash(old)
	}
	if err != nil { // after a restart, the newer replica wins
		s.cfg.Log.Warn("earlier replica left on its disk", "chunk", r.ID, "disk", old.disk().dir, "err", err)
	}
}

// PrefixLeaves computes the leaves over the first length bytes of the replica on the disk. The
// replica may be longer if it was never finalized, or if the masters were restored from a backup in
// which the chunk was shorter. Kind RangeInvalid if the replica is shorter, or a shard.
func (r *Replica) PrefixLeaves(length uint32) (merkle.Algo, uint32, []lcfs.Hash, error) {
	if r.Length() < length || r.IsShard() {
		return 0, 0, nil, r.wrapError("read leaves", lcfs.RangeInvalid, errGap)
	}
	var leaves []lcfs.Hash
	err := r.followMoves(func() (err error) { leaves, err = r.leavesOnDisk(length, nil); return err })
	return r.tree, length, leaves, err
}

// quarantineIfLonger links an earlier replica into quarantine if that replica is longer than length
// and was written before the masters were restored.
func (r *Replica) quarantineIfLonger(old *Replica, length uint32) error {
	if old == nil || old.Length() <= length || old.Epoch>>48 >= r.Epoch>>48 {
		return nil
	}
	r.store.cfg.Log.Warn("longer replica put into quarantine", "chunk", r.ID, "disk", old.disk().dir, "length",
		old.Length())
	files := []string{old.dataFile()}
	if old.IsShard() { // its bytes mean nothing without its leaves
		files = append(files, old.leavesFile())
	}
	stamp := old.disk().newQuarantineStamp(r.ID)
	for _, from := range files {
		err := os.Link(from, old.disk().path("quarantine", stamp+filepath.Ext(from)))
		if err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
	}
	return osdisk.SyncDir(old.disk().path("quarantine"))
}

// Abort ends the copy and removes its file.
func (c *Copy) Abort() {
	c.file.Close()
	os.Remove(c.replica.tempPath())
}
