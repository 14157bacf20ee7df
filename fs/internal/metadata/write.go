package metadata

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// How many inode numbers a session asks for: at first the fewest that masters give, then twice as
// many each time. Many programs of 32 bits have no room for numbers from 2^32 on, and those that a
// session has not used are lost.
const (
	firstRange = 1 << 12
	maxRange   = 1 << 16
)

// chunkCost is how many bytes a chunk's new length takes in a commit, about, without redo.
const chunkCost = 512

// Edit marks an inode as changed and gives its record to be changed. The master sets Nlink by
// itself, to the same value.
func (tx *Tx) Edit(n *Node) *meta.Inode {
	tx.wrote = true
	if n.batch != tx.b {
		n.batch = tx.b
		tx.b.touched = append(tx.b.touched, n)
	}
	return &n.Rec
}

// Reserve makes sure that New has a number to give. To be called before the first write.
func (tx *Tx) Reserve() error {
	v := tx.v
	if v.inos.next < v.inos.end {
		return nil
	}
	return tx.fetch(v.refill)
}

// ReserveSome is Reserve for n inodes, a few thousand at most.
func (tx *Tx) ReserveSome(n uint64) error {
	v := tx.v
	if v.inos.next+n <= v.inos.end {
		return nil
	}
	return tx.fetch(func(ctx context.Context) error {
		v.mu.Lock()
		v.inos.next = v.inos.end // the rest is too little
		v.mu.Unlock()
		return v.refill(ctx)
	})
}

func (v *DB) refill(ctx context.Context) error {
	v.mu.Lock()
	at := v.tick()
	count := min(max(2*v.inos.count, firstRange), maxRange)
	v.mu.Unlock()
	r, err := v.master.Do(ctx, &wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: count}}})
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.inos.next >= v.inos.end && at > v.began.Load() {
		// else they were for a session that has ended
		v.inos = inoRange{r.First, r.First + uint64(count), count}
	}
	return nil
}

// New makes an inode without a name in the key domain of dir. rec has mode, owner and times; it
// gets its other fields here.
func (tx *Tx) New(dir *Node, rec meta.Inode) *Node {
	v := tx.v
	rec.Ino, rec.FID = lcfs.Ino(v.inos.next), lcfs.NewFID()
	v.inos.next++
	tx.add(dir.Rec.Ino, dir.Rec.FID, &rec)
	return v.nodes[rec.Ino]
}

// Hold counts a handle on an inode that New has just made, or that loses its last name, so that it
// can be without one. After it the Tx must not fail. Volume.Close ends it.
func (tx *Tx) Hold(n *Node) {
	tx.held = n.Rec.Ino
	o := tx.v.opens.hold(tx.held, n)
	o.dir, o.firm = n.Rec.Home(), true
}

// NewRoot makes the root directory of a new volume.
func (tx *Tx) NewRoot(rec meta.Inode) {
	rec.Ino, rec.FID = lcfs.RootIno, tx.v.root
	rec.Nlink = 2
	tx.add(lcfs.RootIno, tx.v.root, &rec)
}

func (tx *Tx) add(parent lcfs.Ino, fid lcfs.FID, rec *meta.Inode) {
	v := tx.v
	rec.E = v.ring.Write(0)
	rec.Parent, rec.ParentFID = parent, fid
	v.sweep()
	k, err := v.ring.Keys(rec.D, rec.E)
	if err != nil {
		panic("names: there is no key to write with: " + err.Error())
	}
	n := &Node{key: k, checked: v.clock, complete: true, listed: true, xattrs: map[string]xattr{}, used: true}
	n.hold(*rec)
	v.nodes[rec.Ino] = n
	if up := v.leases.held[parent]; rec.IsDir() && tx.journaled && up != nil {
		// nobody else can know of it yet
		v.leases.held[rec.Ino] = &lease{write: true, since: v.clock, began: up.began}
	}
	tx.use(n)
	tx.Edit(n)
}

// Link puts an inode under a name, which must be free, and counts the link.
func (tx *Tx) Link(dir *Node, name string, n *Node) error {
	e, err := tx.entry(dir, name, n)
	if err != nil {
		return err
	}
	rec := tx.Edit(dir)
	dir.sums.Rows.Add(e.item(dir.Rec.FID))
	tx.b.name(dir, name, dir.names[name].Dentry, e.Dentry)
	dir.names[name] = e
	dir.entries++
	if dir.sieve != nil {
		dir.sieve.add(name)
	}
	tx.Edit(n).Nlink++
	if n.Rec.IsDir() { // it has "." too, and its parent ".."
		n.Rec.Nlink++
		rec.Nlink++
		n.Rec.Parent, n.Rec.ParentFID = rec.Ino, rec.FID
	}
	return nil
}

// entry seals a name that is to stand for n.
func (tx *Tx) entry(dir *Node, name string, n *Node) (e entry, err error) {
	e = entry{meta.Dentry{Parent: dir.Rec.Ino, Ino: n.Rec.Ino, FID: n.Rec.FID, Type: uint8(n.Rec.Mode >> 12)},
		tx.v.sealer(dir)}
	if old, ok := dir.names[name]; ok && sameEpoch(old.key, e.key) {
		e.Name = old.Name
	} else if e.Name, err = e.key.SealName(dir.Rec.FID, name); err != nil {
		return e, err
	}
	e.Tag = e.key.DentryTag(dir.Rec.FID, e.Fields(make([]byte, 0, 96)))
	return e, nil
}

// Unlink takes a name away from the inode that has it, and uncounts the link.
func (tx *Tx) Unlink(dir *Node, name string, n *Node) error {
	old := dir.names[name]
	rec := tx.Edit(dir)
	dir.sums.Rows.Sub(old.item(dir.Rec.FID))
	tx.b.name(dir, name, old.Dentry, meta.Dentry{Name: old.Name})
	dir.entries--
	dir.absent(name, old)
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

// SetXattr sets an extended attribute, or with a nil value removes it. kind is that of package
// seal's values. The attributes of n must have been read in this Tx.
func (tx *Tx) SetXattr(n *Node, name string, kind uint8, value []byte) (err error) {
	k := tx.v.sealer(n)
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
		tx.b.xattr(meta.Xattr{Ino: n.Rec.Ino, Name: old.name}, true)
	}
	if value == nil {
		return nil
	}
	row.Value = k.SealValue(n.Rec.FID, kind, value)
	item := k.Item(seal.ItemXattr, n.Rec.FID, row.Fields(nil))
	n.sums.Xattrs.Add(item)
	n.xattrs[name] = xattr{value: value, name: row.Name, item: item, key: k}
	tx.b.xattr(row, existed && !anew)
	return nil
}

// AddChunks makes the lengths of chunks part of the change. It must be one that Apply runs.
func (tx *Tx) AddChunks(chunks []meta.ChunkCommit) {
	if !tx.chunksDone && len(chunks) > 0 {
		tx.wrote = true
		tx.b.chunks = chunks
		for i := range chunks {
			tx.b.size += chunkCost + len(chunks[i].Redo)
		}
	}
}
