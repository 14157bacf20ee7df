package store

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

// Copy is a replica that is being built leaf by leaf, from other servers and from an earlier local
// replica. It is invisible until Finish. Not safe for concurrent use.
type Copy struct {
	replica *Replica
	file    *os.File
	leaves  []lcfs.Hash
	written []bool // by leaf
	length  uint32
	root    lcfs.Hash
}

// BeginCopy starts a copy of a closed chunk. No other copy of that chunk may be in progress, and
// Finish or Abort must follow. Kinds: Corrupt if the leaves do not match root and length; NoSpace;
// IO; Exist if a replica with this salt and epoch is already here.
func (s *Store) BeginCopy(header [lcfs.ChunkHeaderSize]byte, epoch lcfs.Epoch, tree merkle.Algo, length uint32,
	root lcfs.Hash, leaves []lcfs.Hash) (*Copy, error) {
	const op = "copy"
	h, err := seal.ParseHeader(header[:])
	if err != nil {
		return nil, err
	}
	if length > lcfs.MaxChunkSize || int64(len(leaves)) != merkle.LeafCount(int64(length)) ||
		merkle.RootOf(tree, leaves) != root {
		return nil, &lcfs.Error{Op: op, Kind: lcfs.Corrupt, Chunk: h.Chunk, Err: errRoot}
	}
	if s.find(h.Chunk, h.Salt, epoch) != nil {
		return nil, &lcfs.Error{Op: op, Kind: lcfs.Exist, Chunk: h.Chunk}
	}
	d, err := s.emptiest()
	if err != nil {
		return nil, err
	}
	r := &Replica{ID: h.Chunk, Header: header, Epoch: epoch, store: s, disk: d, tree: tree, state: Good, root: root}
	f, err := os.OpenFile(r.temporary(), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, r.failedWrite(op, err)
	}
	c := &Copy{replica: r, file: f, leaves: leaves, written: make([]bool, len(leaves)), length: length, root: root}
	if err := r.reserve(f, int64(length)); err != nil {
		c.Abort()
		return nil, r.failedWrite(op, err)
	}
	return c, nil
}

func (r *Replica) temporary() string { return r.disk.path("tmp", r.ID.String()+chunkExt) }

// Write writes leaf i. Kind Corrupt means that the bytes are wrong: try another source. After IO or
// NoSpace, give up.
func (c *Copy) Write(i int, p []byte) error {
	const op = "copy"
	if i < 0 || i >= len(c.leaves) || merkle.LeafHash(c.replica.tree, p) != c.leaves[i] {
		return c.replica.err(op, lcfs.Corrupt, errOther)
	}
	if _, err := c.file.WriteAt(p, int64(i)*lcfs.LeafSize); err != nil {
		return c.replica.failedWrite(op, err)
	}
	c.written[i] = true
	return nil
}

// Reuse copies the intact leaves of an earlier local replica of the chunk, and returns their
// number.
func (c *Copy) Reuse(old *Replica) (n int) {
	b := make([]byte, lcfs.LeafSize)
	for i := range c.leaves {
		b = b[:min(lcfs.LeafSize, int(c.length)-i*lcfs.LeafSize)]
		if old.ReadAt(b, uint32(i)*lcfs.LeafSize) == nil && c.Write(i, b) == nil {
			n++
		}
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
// stays until then, because it may hold the only intact copy of some leaf. All leaves must have
// been written.
func (c *Copy) Finish() error {
	const op = "copy"
	r := c.replica
	if slices.Contains(c.written, false) {
		c.Abort()
		return r.err(op, lcfs.RangeInvalid, errGap)
	}
	if err := c.file.Sync(); err != nil {
		r.store.fail(r.disk, err)
		c.Abort()
		return r.err(op, lcfs.IO, err)
	}
	old, _ := r.store.Get(r.ID)
	if err := r.keepTail(old, c.length); err != nil {
		c.Abort()
		return r.failedWrite(op, err)
	}
	if err := c.place(old); err != nil {
		c.Abort()
		return r.failedWrite(op, err)
	}
	if old != nil && old.disk != r.disk {
		if err := r.store.discard(old); err != nil { // after a restart, the newer replica wins
			r.store.cfg.Log.Warn("earlier replica left on its disk", "chunk", r.ID, "disk", old.disk.dir, "err", err)
			old.mu.Lock()
			r.store.drop(old)
			old.mu.Unlock()
		}
	}
	r.length.Store(c.length)
	r.file.Store(c.file)
	r.store.mu.Lock()
	r.store.replicas[r.ID] = r
	r.store.mu.Unlock()
	r.store.keepOpen(r)
	r.disk.writing.reset()
	return nil
}

// place moves the copy's files to their final names, and then drops an earlier replica that they
// replace.
func (c *Copy) place(old *Replica) error {
	r := c.replica
	replaces := old != nil && old.disk == r.disk
	if replaces {
		old.mu.Lock() // keeps other goroutines from changing its files
		defer old.mu.Unlock()
	}
	if err := errors.Join(r.store.cfg.Fault.At("store.copy"), r.disk.makeChunkDir(r.ID)); err != nil {
		return err
	}
	if err := os.Rename(r.temporary(), r.disk.chunkFile(r.ID)); err != nil {
		return err
	}
	if err := r.writeLeaves(c.length, c.root, c.leaves); err != nil { // syncs the directory
		return err
	}
	if replaces {
		r.store.drop(old)
	}
	return nil
}

// PrefixLeaves computes the leaves over the first length bytes of the replica on the disk. The
// replica may be longer if it was never finalized, or if the masters were restored from a backup in
// which the chunk was shorter. Kind RangeInvalid if the replica is shorter.
func (r *Replica) PrefixLeaves(length uint32) (merkle.Algo, uint32, []lcfs.Hash, error) {
	if r.Length() < length {
		return 0, 0, nil, r.err("read leaves", lcfs.RangeInvalid, errGap)
	}
	leaves, err := r.leavesOnDisk(length, nil)
	return r.tree, length, leaves, err
}

// keepTail links an earlier replica into quarantine if that replica is longer than length and was
// written before the masters were restored.
func (r *Replica) keepTail(old *Replica, length uint32) error {
	if old == nil || old.Length() <= length || old.Epoch>>48 >= r.Epoch>>48 {
		return nil
	}
	r.store.cfg.Log.Warn("longer replica put into quarantine", "chunk", r.ID, "disk", old.disk.dir, "length",
		old.Length())
	name := fmt.Sprintf("%s-%d%s", r.ID, time.Now().Unix(), chunkExt)
	if err := os.Link(old.disk.chunkFile(r.ID), old.disk.path("quarantine", name)); err != nil &&
		!errors.Is(err, os.ErrExist) {
		return err
	}
	return osdisk.SyncDir(old.disk.path("quarantine"))
}

// Abort ends the copy and removes its file.
func (c *Copy) Abort() {
	c.file.Close()
	os.Remove(c.replica.temporary())
}
