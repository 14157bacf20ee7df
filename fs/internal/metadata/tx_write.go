package metadata

import (
	"context"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// A session first requests the smallest range of inode numbers that the masters give, then twice as
// many each time. Numbers that a session does not use are lost, and many 32-bit programs cannot
// handle numbers from 2^32 on.
const (
	firstRange = 1 << 12
	maxRange   = 1 << 16
)

// chunkCost is the approximate size of a chunk's new length in a commit, in bytes, without redo.
const chunkCost = 512

// Edit marks an inode as changed and returns its record for the caller to modify. The masters
// compute Nlink themselves, with the same result.
func (tx *Tx) Edit(n *Node) *meta.Inode {
	tx.wrote = true
	tx.v.journal.draft.addNode(n)
	if home := n.Rec.Home(); !tx.bytes && n.told != 0 && !slices.Contains(tx.homes, home) {
		tx.homes = append(tx.homes, home)
	}
	if n.batch != tx.b {
		n.batch = tx.b
		if !tx.bytes {
			tx.v.fetch.noteChange(n)
			if l := tx.v.leases.leaseCovering(n); l != nil {
				l.changed = true
			}
		}
		tx.b.touched = append(tx.b.touched, n)
	}
	return &n.Rec
}

// Reserve makes sure that New has an inode number. Call it before the first write.
func (tx *Tx) Reserve() error {
	v := tx.v
	if v.inos.next < v.inos.end {
		return nil
	}
	return tx.requestFetch(v.reserveInodeNumbers)
}

// ReserveSome is like Reserve, for n inodes. n is a few thousand at most.
func (tx *Tx) ReserveSome(n uint64) error {
	v := tx.v
	if v.inos.next+n <= v.inos.end {
		return nil
	}
	return tx.requestFetch(func(ctx context.Context) error {
		v.mu.Lock()
		v.inos.next = v.inos.end // too few numbers are left
		v.mu.Unlock()
		return v.reserveInodeNumbers(ctx)
	})
}

func (v *DB) reserveInodeNumbers(ctx context.Context) error {
	v.mu.Lock()
	at := v.advanceClock()
	count := min(max(2*v.inos.count, firstRange), maxRange)
	v.mu.Unlock()
	r, err := v.master.Do(ctx, &wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: count}}})
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.inos.next >= v.inos.end && at > v.began.Load() {
		// otherwise the numbers belong to a session that has ended, or are not needed
		v.inos = inoRange{r.First, r.First + uint64(count), count}
	}
	return nil
}

// OwnerOfDir as the UID of a new inode stands for the owner and the group of its directory. Linux
// has no user with this id.
const OwnerOfDir uint32 = 1<<32 - 1

// New creates an inode without a name in the key domain and the project of dir. The caller sets
// mode, owner and times in rec; New sets the other fields.
func (tx *Tx) New(dir *Node, rec meta.Inode) *Node {
	v := tx.v
	if rec.UID == OwnerOfDir {
		rec.UID, rec.GID = dir.Rec.UID, dir.Rec.GID
	}
	rec.Ino, rec.FID, rec.Quota = lcfs.Ino(v.inos.next), lcfs.NewFID(), dir.Rec.Quota
	v.inos.next++
	tx.addInode(dir.Rec.Ino, dir.Rec.FID, &rec)
	return v.nodes[rec.Ino]
}

// Hold counts a handle on an inode that New has just created or that loses its last name, so that
// the inode survives without a name. The Tx must not fail after Hold. DB.Close releases the handle.
func (tx *Tx) Hold(n *Node) {
	tx.held = n.Rec.Ino
	o := tx.v.opens.addHandle(tx.held, n)
	o.dir, o.firm = n.Rec.Home(), true
}

// RootIno returns the number of the volume's root directory.
func (tx *Tx) RootIno() lcfs.Ino { return tx.v.rootIno }

// NewRoot creates the root directory of a new volume.
func (tx *Tx) NewRoot(rec meta.Inode) {
	rec.Ino, rec.FID = tx.RootIno(), tx.v.root
	rec.Nlink = 2
	tx.addInode(tx.RootIno(), tx.v.root, &rec)
}

func (tx *Tx) addInode(parent lcfs.Ino, fid lcfs.FID, rec *meta.Inode) {
	v := tx.v
	rec.E = v.ring.Write(0)
	rec.Parent, rec.ParentFID = parent, fid
	v.evictIdleNodes()
	k, err := v.ring.Keys(rec.D, rec.E)
	if err != nil {
		panic("metadata: there is no key to write with: " + err.Error())
	}
	n := &Node{key: k, checked: v.clock, arrived: v.clock, complete: true, listed: true, xattrs: map[string]xattr{},
		used: true}
	n.setRecord(*rec)
	n.notePlace(parent, fid)
	v.noteRead(n)
	v.nodes[rec.Ino] = n
	if up := v.leases.held[parent]; rec.IsDir() && tx.journaled && up != nil {
		// no other mount can know the new directory yet
		l := newLease(true, grantPoint{moment: v.clock})
		l.began, v.leases.held[rec.Ino] = up.began, l
		v.leases.updateHandoverRecord(rec.Ino)
	}
	tx.noteKernelTrust(n)
	tx.Edit(n)
}

// Link gives an inode a name, which must be free, and raises the link count.
func (tx *Tx) Link(dir *Node, name string, n *Node) error {
	e, err := tx.sealEntry(dir, name, n)
	if err != nil {
		return err
	}
	rec := tx.Edit(dir)
	dir.sums.Rows.Add(e.digestTerm(dir.Rec.FID))
	tx.putNameChange(dir, name, dir.names[name].Dentry, e.Dentry)
	dir.names[name] = e
	dir.entries++
	if dir.sieve != nil {
		dir.sieve.add(name)
	}
	tx.Edit(n).Nlink++
	n.notePlace(rec.Ino, rec.FID)
	if n.Rec.IsDir() { // count "." in the directory and ".." in its parent
		n.Rec.Nlink++
		rec.Nlink++
		n.Rec.Parent, n.Rec.ParentFID = rec.Ino, rec.FID
	}
	return nil
}

// sealEntry seals a name for n.
func (tx *Tx) sealEntry(dir *Node, name string, n *Node) (e entry, err error) {
	e = entry{meta.Dentry{Parent: dir.Rec.Ino, Ino: n.Rec.Ino, FID: n.Rec.FID, Type: uint8(n.Rec.Mode >> 12)},
		tx.v.sealingKey(dir)}
	if old, ok := dir.names[name]; ok && sameEpoch(old.key, e.key) {
		e.Name = old.Name
	} else if e.Name, err = e.key.SealName(dir.Rec.FID, name); err != nil {
		return e, err
	}
	e.Tag = e.key.DentryTag(dir.Rec.FID, e.Fields(make([]byte, 0, 96)))
	return e, nil
}

// Unlink removes a name of n and lowers the link count.
func (tx *Tx) Unlink(dir *Node, name string, n *Node) error {
	old := dir.names[name]
	rec := tx.Edit(dir)
	dir.sums.Rows.Sub(old.digestTerm(dir.Rec.FID))
	tx.putNameChange(dir, name, old.Dentry, meta.Dentry{Name: old.Name})
	dir.entries--
	dir.noteNameAbsent(name, old)
	tx.Edit(n).Nlink--
	if o := tx.v.opens[n.Rec.Ino]; o != nil && o.handles > 0 {
		o.firm = true
	}
	if n.Rec.IsDir() {
		n.Rec.Nlink--
		rec.Nlink--
	}
	return nil
}

// SetXattr sets an extended attribute, or removes it if value is nil. kind is seal.ValueXattr or
// seal.ValueSymlink. This Tx must have read the attributes of n.
func (tx *Tx) SetXattr(n *Node, name string, kind uint8, value []byte) (err error) {
	k := tx.v.sealingKey(n)
	old, existed := n.xattrs[name]
	row := meta.Xattr{Ino: n.Rec.Ino, Name: old.name}
	// the name has to be sealed
	anew := value != nil && name != "" && !(existed && sameEpoch(old.key, k))
	if anew {
		if row.Name, err = k.SealXattrName(n.Rec.FID, name); err != nil {
			return err
		}
	}
	tx.Edit(n)
	if existed {
		n.sums.Xattrs.Sub(old.item)
	}
	if existed && (anew || value == nil) {
		delete(n.xattrs, name)
		tx.putXattrChange(meta.Xattr{Ino: n.Rec.Ino, Name: old.name}, true)
	}
	if value == nil {
		return nil
	}
	row.Value = k.SealValue(n.Rec.FID, kind, value)
	item := k.Item(seal.ItemXattr, n.Rec.FID, row.Fields(nil))
	n.sums.Xattrs.Add(item)
	n.xattrs[name] = xattr{value: value, name: row.Name, item: item, key: k}
	tx.putXattrChange(row, existed && !anew)
	return nil
}

// AddChunks adds the new lengths of chunks to the change. The Tx must come from ChangeAndWait or
// StartChange.
func (tx *Tx) AddChunks(chunks []meta.ChunkCommit) {
	if !tx.chunksDone && len(chunks) > 0 {
		tx.wrote = true
		tx.b.chunks = chunks
		tx.b.size += sumChunkBytes(chunks)
	}
}

// sumChunkBytes returns at least the bytes that the new lengths of chunks add to a command.
func sumChunkBytes(chunks []meta.ChunkCommit) (sum int) {
	for i := range chunks {
		sum += chunkCost + len(chunks[i].Redo)
	}
	return sum
}
