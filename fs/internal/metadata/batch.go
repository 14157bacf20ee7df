package metadata

import (
	"bytes"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// A batch is sent early when it has this many rows or bytes, well below the limits of a command.
const (
	batchRows  = 2000
	batchBytes = 160 << 10
)

// batch collects changes for one Commit. A row that changes twice is sent once. Guarded by DB.mu.
type batch struct {
	touched []*Node
	names   map[nameKey]change[meta.Dentry]
	extents map[meta.ExtentKey]change[meta.Extent]
	xattrs  map[xattrKey]change[meta.Xattr]
	chunks  []meta.ChunkCommit
	size    int // estimate of the bytes in names, extents and xattrs

	held []uint64      // inodes that the command declares open
	sent uint64        // moment of sending
	done chan struct{} // closed when answered
	// answered, if not nil, is called with err after done is closed, without the lock.
	answered func(error)
	err      error // valid after done
	alone    bool
	// undone is set once the batch has been added to journal.undone.
	undone bool
	// leased says that nothing of the batch took effect, because another mount had a lease on its
	// inodes. Valid after done.
	leased bool

	// For the next process; see records.go.
	changes   []handover.Record
	command   handover.Record
	marks     []mark // of a change that is sent alone
	inherited bool   // the batch is one of the previous process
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

// name records the change of a name in dir. Ino 0 means that the name does not exist.
func (b *batch) name(dir lcfs.Ino, name string, before, after meta.Dentry) {
	k := nameKey{dir, name}
	c, ok := b.names[k]
	if !ok {
		c.before, c.had = before, before.Ino != 0
		b.size += 100 + len(after.Name)
	}
	c.after, c.has = after, after.Ino != 0
	b.names[k] = c
}

func (b *batch) xattr(row meta.Xattr, had bool) {
	k := xattrKey{row.Ino, string(row.Name)}
	c, ok := b.xattrs[k]
	if !ok {
		c.had = had
	}
	b.size += len(row.Name) + len(row.Value) + 16
	c.after, c.has = row, row.Value != nil
	b.xattrs[k] = c
}

// extent records that a file gets an extent, or loses it.
func (b *batch) extent(ino lcfs.Ino, e *meta.Extent, add bool) {
	k := meta.ExtentKey{Ino: ino, Off: e.Off}
	c, ok := b.extents[k]
	if !ok {
		c.had = !add
		b.size += 64
	}
	if c.has = add; add {
		c.after = *e
	}
	b.extents[k] = c
}

func (b *batch) empty() bool { return len(b.touched) == 0 && len(b.chunks) == 0 }

func (b *batch) full() bool {
	rows := len(b.touched) + 2*len(b.names) + 2*len(b.extents) + len(b.xattrs)
	return rows > batchRows || b.size+260*len(b.touched) > batchBytes
}

// commit builds the Commit, with new versions and authenticators for all inodes that the batch
// touches. It is called once, when the command's sequence number is known. mu is held.
func (b *batch) commit(known *cache, sid lcfs.SessionID, seq uint64) *wire.Command {
	c := &meta.Commit{Chunks: b.chunks, Inodes: make([]meta.Inode, 0, len(b.touched))}
	cmd := &wire.Command{}
	skipped := map[lcfs.Ino]bool{}
	buf := make([]byte, 0, 256)
	for _, n := range b.touched {
		ino := n.Rec.Ino
		if n.Rec.Nlink == 0 && known.opens.handles(ino) == 0 && n.Rec.V == 0 {
			skipped[ino] = true // created and removed before the masters heard of it
			n.gone = true
			known.leases.end(ino)
			continue
		}
		if known.opens.handles(ino) > 0 && (n.Rec.Nlink == 0 || b.alone && n.Rec.V == 0) {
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
		rec.Auth = n.key.Authenticate(buf, n.sums)
		c.Inodes = append(c.Inodes, rec)
	}
	b.held = cmd.Held
	b.rows(c, skipped)
	cmd.Body = &wire.Command_Commit{Commit: c.Append(make([]byte, 0, b.size+260*len(b.touched)+64))}
	return cmd
}

func (b *batch) rows(c *meta.Commit, skipped map[lcfs.Ino]bool) {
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
