package fakemaster

import (
	"bytes"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// applyCommit applies a Commit: its chunks, without checking receipts, and all of its rows or none.
// It leaves out the changes of freed inodes, and returns these inodes.
func (m *Master) applyCommit(conn *Conn, c *meta.Commit, held []uint64) (freed []uint64, _ *meta.Refusal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range c.Chunks {
		k := &c.Chunks[i]
		next, _, refused := m.chunks[k.Chunk].Grow(k, func(*meta.ChunkCommit) *meta.Refusal { return nil })
		if refused != nil {
			return nil, refused
		}
		m.chunks[k.Chunk] = next
	}
	m.undo = m.undo[:0]
	v := volume{m, conn}
	c, out := c.WithoutFreed(v)
	changes, refused := c.Apply(v, v)
	if refused != nil {
		for _, f := range slices.Backward(m.undo) {
			f()
		}
		return nil, refused
	}
	m.log = append(m.log, c)
	for _, w := range c.Windows {
		n, _ := m.inode(w.Ino)
		m.changed[w.Ino] = append(m.changed[w.Ino], change{n.V, w.Index})
	}
	for _, ino := range held {
		m.holdInode(conn, lcfs.Ino(ino))
	}
	for _, n := range changes {
		if n.Nlink == 0 && len(m.holders[n.Ino]) == 0 {
			m.releaseInode(conn, n.Ino)
		}
	}
	for _, ino := range out {
		freed = append(freed, uint64(ino))
	}
	return freed, nil
}

// volume is the meta.Rows and the meta.Space of a Commit.
type volume struct {
	m    *Master
	conn *Conn
}

// Get returns a row, or nil.
func (v volume) Get(key []byte) []byte { return v.m.getRow(key) }

// Put replaces a row.
func (v volume) Put(key []byte, row interface{ Append(dst []byte) []byte }) {
	v.m.putRow(key, row.Append(nil))
}

// Delete removes a row.
func (v volume) Delete(key []byte) { v.m.putRow(key, nil) }

// Last returns the row with the largest key in [from, below), or nil. Both bounds belong to one
// inode.
func (v volume) Last(from, below []byte, _ bool) (key, row []byte) {
	rows := v.m.rowsOfInode(from)
	if at, _ := searchRows(rows, below); at > 0 && bytes.Compare(rows[at-1].key, from) >= 0 {
		return rows[at-1].key, rows[at-1].value
	}
	return nil, nil
}

// Empty reports whether an inode has no rows in a table.
func (v volume) Empty(prefix []byte) bool { return len(v.m.rowsOfInode(prefix)) == 0 }

// MayCreate reports whether the mount was given the number of an inode.
func (v volume) MayCreate(ino lcfs.Ino) bool {
	return ino == lcfs.RootIno || v.m.owners[ino/RangeSize*RangeSize] == v.conn
}

// Use returns the committed length of an extent's chunk. A chunk that no Commit has named accepts
// any extent.
func (v volume) Use(e *meta.Extent, _ int64) (length uint32, ok bool) {
	if b, known := v.m.chunks[e.Chunk]; known {
		return b.Length, true
	}
	return math.MaxUint32, true
}
