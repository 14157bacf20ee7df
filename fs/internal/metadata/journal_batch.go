package metadata

import (
	"bytes"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// One Tx adds at most this many rows and bytes to a batch. A step of a copy or a truncation has the
// most rows. A new directory that inherits two access control lists has the most bytes.
const (
	changeRows  = 2048
	changeBytes = 2*lcfs.MaxXattr + 4<<10
)

// A batch is sent early when it has more rows or bytes than this, because another Tx might not fit
// into its command.
const (
	batchRows  = lcfs.MaxCommandRows - changeRows
	batchBytes = lcfs.MaxCommand - changeBytes
)

// The bytes of a command's parts, without sealed names and values.
var (
	emptyBytes  = len(new(meta.Commit).Append(nil))
	inodeBytes  = len(new(meta.Inode).Append(nil)) + seal.AuthSize + 8 // with its number in Held
	dentryBytes = len(new(meta.Dentry).Append(nil)) + seal.TagSize
	cutBytes    = len((&meta.Commit{Cut: make([]meta.ExtentKey, 1)}).Append(nil)) - emptyBytes
	extentBytes = len((&meta.Commit{Extents: make([]meta.FileExtent, 1)}).Append(nil)) - emptyBytes
	windowBytes = len(new(meta.Window).Append(nil)) + seal.WindowAuthSize
	xattrBytes  = len(new(meta.Xattr).Append(nil))
)

// batch collects changes for one Commit. A row that changes twice is sent once. Guarded by DB.mu.
type batch struct {
	touched []*Node
	names   map[nameKey]change[meta.Dentry]
	extents map[meta.ExtentKey]change[meta.Extent]
	xattrs  map[xattrKey]change[meta.Xattr]
	chunks  []meta.ChunkCommit
	windows int // number of window records
	size    int // at least the bytes of the rows in names, extents and xattrs

	reservedRows, reservedBytes int        // for the extents of the cargo
	undo                        *cargoUndo // not nil while the batch is in flight with these extents

	crossing []*Node    // see Cross
	versions []Version  // of the files in the command
	copied   []lcfs.Ino // the files that have got extents of other files

	held []uint64      // inodes that the command declares open
	sent uint64        // moment of sending
	done chan struct{} // closed when answered
	// answered, if not nil, is called with err after done is closed, without the lock.
	answered func(error)
	err      error // valid after done
	alone    bool
	// lost is set once the batch has been added to journal.lost.
	lost bool
	// leased says that nothing of the batch took effect, because another mount had a lease or a
	// turn on its inodes. Valid after done.
	leased    bool
	contested bool // see wire.Result

	// For the next process; see inherit_records.go.
	changes   []handover.Record
	command   handover.Record
	marks     []completionMark // of a change that is sent alone
	inherited bool             // the batch is one of the previous process
	// withoutCargo has only the changes of an inherited batch with cargo; nil for other batches.
	withoutCargo *batch
}

// change holds a row before and after the batch.
type change[T any] struct {
	before, after T
	had, has      bool
}

type nameKey struct {
	dir  lcfs.Ino
	name string
}

type xattrKey struct {
	ino  lcfs.Ino
	name string // sealed
}

func newBatch() *batch {
	return &batch{names: map[nameKey]change[meta.Dentry]{}, extents: map[meta.ExtentKey]change[meta.Extent]{},
		xattrs: map[xattrKey]change[meta.Xattr]{}, done: make(chan struct{})}
}

// addsRows reports whether the batch stores a name, an extent or an attribute.
func (b *batch) addsRows() bool { return addsRow(b.names) || addsRow(b.extents) || addsRow(b.xattrs) }

func addsRow[K comparable, T any](changes map[K]change[T]) bool {
	for _, c := range changes {
		if c.has {
			return true
		}
	}
	return false
}

// putNameChange records the change of a name in dir. Ino 0 means that the name does not exist.
func (b *batch) putNameChange(dir lcfs.Ino, name string, before, after meta.Dentry) {
	k := nameKey{dir, name}
	c, ok := b.names[k]
	if !ok {
		if c.before, c.had = before, before.Ino != 0; c.had {
			b.size += dentryBytes + len(before.Name)
		}
	}
	if c.has {
		b.size -= dentryBytes + len(c.after.Name)
	}
	if c.after, c.has = after, after.Ino != 0; c.has {
		b.size += dentryBytes + len(after.Name)
	}
	b.names[k] = c
}

func (b *batch) putXattrChange(row meta.Xattr, had bool) {
	k := xattrKey{row.Ino, string(row.Name)}
	c, ok := b.xattrs[k]
	if !ok {
		c.had = had
	}
	b.size += xattrBytes + len(row.Name) + len(row.Value)
	c.after, c.has = row, row.Value != nil
	b.xattrs[k] = c
}

// putExtentChange records that a file gets an extent, or loses it.
func (b *batch) putExtentChange(ino lcfs.Ino, e *meta.Extent, add bool) {
	k := meta.ExtentKey{Ino: ino, Off: e.Off}
	c, ok := b.extents[k]
	if !ok {
		c.had = !add
		b.size += cutBytes + extentBytes
	}
	if c.has = add; add {
		c.after = *e
	}
	b.extents[k] = c
}

// isEmpty is for a batch of the journal, which has no chunks without inodes.
func (b *batch) isEmpty() bool { return len(b.touched) == 0 }

func (b *batch) isFull() bool { return b.maxRowCount() > batchRows || b.maxCommandBytes() > batchBytes }

// maxRowCount and maxCommandBytes return upper bounds for the command of a batch of the journal.
func (b *batch) maxRowCount() int {
	return len(b.touched) + 2*len(b.names) + 2*len(b.extents) + b.windows + len(b.xattrs) + b.reservedRows
}

func (b *batch) maxCommandBytes() int {
	return emptyBytes + inodeBytes*len(b.touched) + windowBytes*b.windows + b.size + b.reservedBytes
}

// buildCommit builds the Commit, with new versions and authenticators for all inodes that the batch
// touches. It is called once, when the command's sequence number is known. mu is held.
func (b *batch) buildCommit(known *cache, sid lcfs.SessionID, seq uint64) *wire.Command {
	c := &meta.Commit{Chunks: b.chunks, Inodes: make([]meta.Inode, 0, len(b.touched))}
	cmd := &wire.Command{Series: b.alone && known.series.isOn()}
	skipped := b.shortLivedInodes(known)
	buf := make([]byte, 0, 256)
	for _, n := range b.touched {
		ino := n.Rec.Ino
		if skipped[ino] {
			n.gone = true
			known.leases.end(ino)
			continue
		}
		if known.opens.handleCount(ino) > 0 && (n.Rec.Nlink == 0 || b.alone && n.Rec.V == 0) {
			known.opens[ino].told = true
			cmd.Held = append(cmd.Held, uint64(ino))
		}
		if _, kept := known.leases.held[ino]; kept && n.Rec.V == 0 {
			cmd.Keep = append(cmd.Keep, uint64(ino))
		}
		n.Rec.V++
		n.Rec.SID, n.Rec.Seq = sid, seq
		c.Windows = n.sealWindows(c.Windows)
		buf = n.Rec.Fields(buf[:0])
		rec := n.Rec
		rec.Quota = b.projectNumberToSend(known, n)
		rec.Auth = n.key.Authenticate(buf, n.sums)
		c.Inodes = append(c.Inodes, rec)
		b.keepVersion(&rec, n.sums)
	}
	b.held = cmd.Held
	b.addRowsToCommit(c, skipped)
	cmd.Body = &wire.Command_Commit{Commit: c.Append(make([]byte, 0, b.maxCommandBytes()))}
	return cmd
}

// shortLivedInodes returns the inodes that were created and removed before the masters heard of
// them. It leaves out a directory whose lease covers a surviving inode: a new leader refuses a
// batch unless the sender's leases cover all of it.
func (b *batch) shortLivedInodes(known *cache) map[lcfs.Ino]bool {
	inos := map[lcfs.Ino]bool{}
	for _, n := range b.touched {
		if n.Rec.Nlink == 0 && n.Rec.V == 0 && known.opens.handleCount(n.Rec.Ino) == 0 {
			inos[n.Rec.Ino] = true
		}
	}
	for _, n := range b.touched {
		if home := n.Rec.Home(); inos[home] && !inos[n.Rec.Ino] && known.leases.held[home] != nil {
			delete(inos, home)
		}
	}
	return inos
}

func (b *batch) addRowsToCommit(c *meta.Commit, skipped map[lcfs.Ino]bool) {
	for _, d := range b.names {
		if d.had && d.has && d.before.Ino == d.after.Ino && bytes.Equal(d.before.Name, d.after.Name) {
			continue
		}
		if d.had {
			c.Removed = append(c.Removed, d.before)
		}
		if d.has {
			c.Dentries = append(c.Dentries, d.after)
		}
	}
	for k, d := range b.extents {
		if skipped[k.Ino] {
			continue
		}
		if d.had {
			c.Cut = append(c.Cut, k)
		}
		if d.has {
			c.Extents = append(c.Extents, meta.FileExtent{Ino: k.Ino, Extent: d.after})
		}
	}
	for k, d := range b.xattrs {
		switch {
		case skipped[k.ino]:
		case d.has:
			c.Xattrs = append(c.Xattrs, d.after)
		case d.had:
			c.Unset = append(c.Unset, meta.Xattr{Ino: k.ino, Name: []byte(k.name)})
		}
	}
}
