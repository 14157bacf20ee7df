package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

var errDisplaced = errors.New("a replica from quarantine has more of the chunk")

// Lack describes a closed chunk that the leader lacks.
type Lack struct {
	Chunk  lcfs.ChunkID
	Header [lcfs.ChunkHeaderSize]byte
	Length uint32
	Root   lcfs.Hash
	Synced uint32 // the masters have the bytes from here on
}

// quarantineList has the names of the data files in a disk's quarantine. It never changes.
type quarantineList map[lcfs.ChunkID][]string

// listQuarantine returns the files in a disk's quarantine, and notes them for Reinstate.
func (s *Store) listQuarantine(d *disk) []fs.DirEntry {
	files, _ := os.ReadDir(d.path("quarantine")) // watchDisk reports a disk that cannot be read
	list := quarantineList{}
	for _, f := range files {
		name, _, _ := strings.Cut(f.Name(), "-")
		if id, ext := parseName(name + filepath.Ext(f.Name())); ext == chunkExt || ext == shardExt {
			list[id] = append(list[id], f.Name())
		}
	}
	d.listed.Store(&list)
	s.listings.Add(1)
	return files
}

// lastListing returns what the quarantine had some seconds ago. A failed disk takes no writes, so
// its quarantine does not count.
func (d *disk) lastListing() quarantineList {
	if list := d.listed.Load(); list != nil && !d.failed.Load() {
		return *list
	}
	return nil
}

// ListQuarantined waits until all disks are loaded, and returns the chunks that had replicas in
// quarantine some seconds ago, with a version of that list. It returns no chunks if the caller has
// that version, and reads no disk.
func (s *Store) ListQuarantined(known uint64) (chunks []lcfs.ChunkID, version uint64) {
	s.awaitLoaded()
	if version = s.listings.Load(); version != known {
		for _, d := range s.disks {
			chunks = slices.AppendSeq(chunks, maps.Keys(d.lastListing()))
		}
	}
	return chunks, version
}

// Reinstate puts a replica from quarantine into use if it gives more of the chunk than the present
// one, and reports whether it did. The present one goes into quarantine. No copy of the chunk may
// be in progress. Kinds: Unavailable while a disk hangs, or beside a move; IO and those of the
// operating system.
func (s *Store) Reinstate(l Lack) (bool, error) {
	if err := s.Hangs(l.Chunk); err != nil {
		return false, err
	}
	old, _ := s.Get(l.Chunk)
	var present *looseReplica
	if old != nil {
		if present = old.asLoose(); present.state == Writing {
			return false, nil
		}
	}
	var err error
	for _, c := range s.findFitting(&l) {
		if c.isBetterThan(present, &l) {
			if err = c.putIntoUse(old); err == nil {
				return true, nil
			}
		}
		if now, _ := s.Get(l.Chunk); old != nil && now == nil { // old has given way in vain
			s.listQuarantine(old.disk())
			return s.Reinstate(l)
		}
	}
	return false, err
}

// looseReplica is a Replica that is not in use, with the paths of its files.
type looseReplica struct {
	*Replica
	data   string
	leaves string // "" if a whole replica has no valid leaves
	damage string // "" unless the size of data shows damage
}

func (r *Replica) asLoose() *looseReplica {
	return &looseReplica{Replica: r.twinOn(r.disk()), data: r.dataFile(), leaves: r.leavesFile()}
}

// findFitting returns the replicas in quarantine that fit the chunk: the best first.
func (s *Store) findFitting(l *Lack) (found []*looseReplica) {
	for _, d := range s.disks {
		if d.isHanging() {
			continue
		}
		for _, name := range d.lastListing()[l.Chunk] {
			if c := s.readQuarantined(d, l.Chunk, name); c != nil && c.fits(l) {
				found = append(found, c)
			}
		}
	}
	slices.SortFunc(found, func(a, b *looseReplica) int {
		return cmp.Or(b.rank(l)-a.rank(l), cmp.Compare(b.Epoch, a.Epoch))
	})
	return found
}

// rank is higher for a replica that gives more of the chunk.
func (c *looseReplica) rank(l *Lack) (n int) {
	for _, isGood := range []bool{c.damage == "", !c.IsShard(), c.state == Good, c.root == l.Root} {
		n *= 2
		if isGood {
			n++
		}
	}
	return n
}

// readQuarantined describes the replica with this data file, as a start would. It returns nil if
// the file is gone, or is a shard without valid leaves.
func (s *Store) readQuarantined(d *disk, id lcfs.ChunkID, name string) *looseReplica {
	ext := extensionsOf(filepath.Ext(name) == shardExt)
	c := &looseReplica{Replica: &Replica{store: s, ID: id, tree: merkle.BLAKE3, state: Frozen},
		data: d.path("quarantine", name)}
	f, err := os.Open(c.data)
	if err != nil {
		return nil
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() > lcfs.MaxChunkSize {
		return nil
	}
	c.placeOn(d, info.ModTime().Unix())
	c.length.Store(uint32(info.Size()))
	leaves := strings.TrimSuffix(c.data, ext.data) + ext.leaves
	b, _ := osdisk.ReadSmall(leaves) // without bytes, the parser fails
	head, err := parseLeavesHead(b)
	if err != nil || extensionsOf(head.Part.isShard()) != ext {
		if _, err := f.ReadAt(c.Header[:], 0); err != nil || ext.data == shardExt {
			return nil
		}
		return c
	}
	c.leaves, c.Header, c.Epoch, c.tree, c.part = leaves, head.Header, head.Epoch, head.Tree, head.Part.nilIfWhole()
	if head.State == Good {
		c.state, c.root = Good, head.Root
		c.length.Store(head.Length)
		if info.Size() != int64(c.Size()) {
			c.damage = fmt.Sprintf("the chunk file has %d bytes instead of %d", info.Size(), c.Size())
		}
	}
	return c
}

// fits reports whether the replica claims to have the chunk, or a shard of it. It may be longer,
// if the masters were restored.
func (c *looseReplica) fits(l *Lack) bool {
	switch {
	case c.Header != l.Header:
		return false
	case c.state != Good:
		return c.Length() >= l.Synced
	}
	return c.Length() > l.Length || c.root == l.Root
}

// isBetterThan compares c, which fits, with the present replica, which may be nil. If both fit, it
// reads them. The present one then gives way only to proven bytes, so two replicas never take
// turns.
func (c *looseReplica) isBetterThan(present *looseReplica, l *Lack) bool {
	if present == nil || !present.fits(l) {
		return true
	}
	if !c.hasAllBytesOf(present) { // even a damaged replica may have the last copy of some leaves
		return false
	}
	hasMore := present.IsShard() && !c.IsShard()
	return c.isProven(l) && (hasMore || !present.isProven(l))
}

// hasAllBytesOf reports whether c is whole, or the same shard as other.
func (c *looseReplica) hasAllBytesOf(other *looseReplica) bool {
	if !c.IsShard() || !other.IsShard() {
		return !c.IsShard()
	}
	return c.part.Code == other.part.Code && c.part.Shard == other.part.Shard
}

// isProven reads the replica from its disk, and compares it with the root. A shard has the root in
// its leaves.
func (c *looseReplica) isProven(l *Lack) bool {
	size, root := l.Length, l.Root
	if c.IsShard() {
		b, _ := os.ReadFile(c.leaves) // without bytes, the parser fails
		head, leaves, err := parseLeaves(b)
		if err != nil {
			return false
		}
		var off uint32
		off, size = head.Part.Code.Range(head.Length, head.Part.Shard)
		if head.Part.isParity() {
			root = head.Part.parityRoot()
		} else {
			root = merkle.RootOf(c.tree, leaves[off/lcfs.LeafSize:][:merkle.LeafCount(int64(size))])
		}
	}
	var own []lcfs.Hash
	err := c.readInTurn(func() error {
		return c.scanFile(c.data, size, func(p []byte) error { own = appendHashes(own, c.tree, p); return nil })
	})
	return err == nil && merkle.RootOf(c.tree, own) == root
}

// putIntoUse makes the replica take the place of old, which may be nil.
func (c *looseReplica) putIntoUse(old *Replica) error {
	const op = "reinstate"
	s, state, root := c.store, c.state, c.root
	if old != nil {
		if err := old.giveWay(); err != nil {
			return err
		}
	}
	c.mu.Lock() // an erasure waits until the files are there
	defer c.mu.Unlock()
	c.setState(Frozen, lcfs.Hash{}) // a check would take the missing files for damage
	s.mu.Lock()
	isFree := s.replicas[c.ID] == nil && c.refuseBesideMove(op) == nil
	if isFree {
		s.replicas[c.ID] = c.Replica
		delete(s.erased, c.ID) // or a shard could not grow
	}
	s.mu.Unlock()
	if !isFree {
		return c.wrapError(op, lcfs.Unavailable, errNewer)
	}
	if err := c.moveFiles(); err != nil {
		s.unregisterReplica(c.Replica)
		return c.noteWriteError(op, err)
	}
	c.setState(state, root)
	if c.damage != "" {
		s.markDamaged(c.Replica, c.damage)
	}
	c.resetChecked()
	c.CheckSoon()
	s.cfg.Log.Warn("replica reinstated from quarantine", "chunk", c.ID, "disk", c.disk().dir)
	return nil
}

// giveWay puts the replica into quarantine for a better one.
func (r *Replica) giveWay() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isInLastStepsOfMove() {
		return r.wrapError("reinstate", lcfs.Unavailable, errMoving)
	}
	if r.inUse() {
		r.store.unregisterReplica(r)
		r.store.quarantine(r.disk(), r.ID, r.fileExtensions(), errDisplaced)
	}
	return nil
}

// moveFiles takes the files out of quarantine. They keep their names there until the new ones are
// durable, so that a crash cannot part the bytes from their leaves. It overwrites no file.
func (c *looseReplica) moveFiles() (err error) {
	d := c.disk()
	defer c.store.beginDiskWait(d)()
	d.quarantining.Lock()
	defer d.quarantining.Unlock()
	if err = d.checkIdentity(); err == nil {
		err = d.makeChunkDir(c.ID)
	}
	if err == nil && c.IsShard() {
		err = c.store.raiseVersionForShards(d)
	}
	var linked []string
	for _, link := range [][2]string{{c.leaves, c.leavesFile()}, {c.data, c.dataFile()}} {
		if err != nil || link[0] == "" {
			continue
		}
		if err = os.Link(link[0], link[1]); err == nil {
			linked, err = append(linked, link[1]), osdisk.SyncDir(d.chunkDir(c.ID))
		}
	}
	needless := []string{c.data, c.leaves}
	if err != nil {
		needless = linked
	}
	for _, path := range needless {
		os.Remove(path) // if this fails, the file has two names
	}
	return err
}
