package fakemaster

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// Master holds the state that all mounts share. Set the exported fields before using it.
type Master struct {
	// Answer may change the answer to a Get. It may modify the Rows value, but not the byte strings
	// in it.
	Answer func(*wire.Get, *wire.Rows)
	// Refuse may refuse a Commit: Kind 0 lets it pass.
	Refuse func(*meta.Commit) lcfs.Kind
	// Scarce is the value of wire.Result.Scarce.
	Scarce bool
	// MaxExtents bounds the extents in one answer; 0 = no limit.
	MaxExtents int
	// Forgets makes the masters forget which windows, names and inodes have changed recently.
	Forgets bool

	clock atomic.Int64 // the last result of Conn.Now

	mu      sync.Mutex
	rows    map[string][]row // by container, in the order of their keys
	undo    []func()
	holders map[lcfs.Ino]map[*Conn]bool // the mounts that have each inode open
	owners  map[lcfs.Ino]*Conn          // the owner of each range of inode numbers, by its first number
	chunks  map[lcfs.ChunkID]meta.Bytes // the chunks that a Commit has named
	next    lcfs.Ino
	changed map[lcfs.Ino][]change // windows of files, in the order of versions
	log     []*meta.Commit        // the applied commits; the first one has the index 2
}

type row struct{ key, value []byte }

// RangeSize is the unit in which NewRange hands out inode numbers.
const RangeSize = 1 << 12

// New makes masters without a volume.
func New() *Master {
	return &Master{rows: map[string][]row{}, holders: map[lcfs.Ino]map[*Conn]bool{},
		owners: map[lcfs.Ino]*Conn{}, chunks: map[lcfs.ChunkID]meta.Bytes{}, next: RangeSize,
		changed: map[lcfs.Ino][]change{}}
}

// containerSize is the length of the key prefix that all rows of an inode in one table share.
var containerSize = len(meta.Inodes.Key(0))

// rowsOfInode returns the rows of an inode in one table. key is the key of one of them, or their
// prefix.
func (m *Master) rowsOfInode(key []byte) []row { return m.rows[string(key[:containerSize])] }

// searchRows returns where a key is in a container, or would be.
func searchRows(rows []row, key []byte) (at int, there bool) {
	return slices.BinarySearchFunc(rows, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
}

func (m *Master) getRow(key []byte) []byte {
	rows := m.rowsOfInode(key)
	if at, there := searchRows(rows, key); there {
		return rows[at].value
	}
	return nil
}

// putRow replaces a row; nil removes it.
func (m *Master) putRow(key, value []byte) {
	old := m.getRow(key)
	m.undo = append(m.undo, func() { m.putRowWithoutUndo(key, old) })
	m.putRowWithoutUndo(key, value)
}

func (m *Master) putRowWithoutUndo(key, value []byte) {
	rows := m.rowsOfInode(key)
	switch at, there := searchRows(rows, key); {
	case there && value != nil:
		rows[at].value = value
	case there:
		rows = slices.Delete(rows, at, at+1)
	case value != nil:
		rows = slices.Insert(rows, at, row{bytes.Clone(key), value})
	}
	if c := string(key[:containerSize]); len(rows) > 0 {
		m.rows[c] = rows
	} else {
		delete(m.rows, c)
	}
}

// listRows returns at most limit rows of an inode in one table, in key order, starting at from.
func (m *Master) listRows(from []byte, limit int) (values [][]byte) {
	rows := m.rowsOfInode(from)
	at, _ := searchRows(rows, from)
	rows = rows[at:]
	for _, r := range rows[:min(limit, len(rows))] {
		values = append(values, r.value)
	}
	return values
}

func (m *Master) inode(ino lcfs.Ino) (meta.Inode, bool) {
	row := m.getRow(meta.Inodes.Key(ino))
	if row == nil {
		return meta.Inode{}, false
	}
	n, err := meta.ParseInode(row)
	if err != nil {
		panic(err)
	}
	return n, true
}

// change is a window that a version of its file has changed.
type change struct {
	v     uint64
	index uint32
}

// changedWindows answers a WindowList with the windows that have changed after a version.
func (m *Master) changedWindows(w *wire.WindowRef) (rows [][]byte) {
	var list []uint32
	for _, c := range slices.Backward(m.changed[lcfs.Ino(w.Ino)]) {
		if c.v <= uint64(w.From) || m.Forgets {
			break
		}
		if c.index >= w.Index {
			list = append(list, c.index)
		}
	}
	slices.Sort(list)
	list = slices.Compact(list)
	for _, i := range list[:min(len(list), lcfs.MaxCommandRows)] {
		rows = append(rows, m.getRow(meta.WindowKey(lcfs.Ino(w.Ino), i)))
	}
	return rows
}

// answerGet answers a Get as of this moment.
func (m *Master) answerGet(c *Conn, g *wire.Get) *wire.Rows {
	if g.List.GetTree() {
		return m.answerTree(c, g.List)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &wire.Rows{}
	came := map[lcfs.Ino]bool{}
	add := func(ino lcfs.Ino) {
		if row := m.getRow(meta.Inodes.Key(ino)); row != nil && !came[ino] {
			came[ino] = true
			r.Inodes = append(r.Inodes, row)
		}
	}
	for _, ino := range g.Inodes {
		add(lcfs.Ino(ino))
		if g.Open {
			m.holdInode(c, lcfs.Ino(ino))
		}
	}
	for _, n := range g.Names {
		add(lcfs.Ino(n.Parent))
		if row := m.getRow(meta.DentryKey(lcfs.Ino(n.Parent), n.Name)); row != nil {
			r.Dentries = append(r.Dentries, row)
			add(mustParseDentry(row).Ino)
		}
	}
	if l := g.List; l != nil {
		add(lcfs.Ino(l.Ino))
		list := m.listRows(append(meta.DentryKey(lcfs.Ino(l.Ino), l.After), 0), int(l.Limit)+1)
		r.More = len(list) > int(l.Limit)
		for _, row := range list[:min(len(list), int(l.Limit))] {
			r.Dentries = append(r.Dentries, row)
			if l.Inodes {
				add(mustParseDentry(row).Ino)
			}
		}
	}
	if s := g.Since; s != nil {
		add(lcfs.Ino(s.Dir))
		r.Delta = m.findDelta(s)
	}
	m.addFileRows(g, r)
	return r
}

func (m *Master) addFileRows(g *wire.Get, r *wire.Rows) {
	for _, w := range g.Windows {
		ino, start := lcfs.Ino(w.Ino), int64(w.Index)*lcfs.WindowSize
		if row := m.getRow(meta.WindowKey(ino, w.Index)); row != nil {
			r.Windows = append(r.Windows, row)
		}
		from := meta.ExtentKey{Ino: ino, Off: max(start, w.From)}.Key()
		extents := m.rowsOfInode(from)
		at, _ := searchRows(extents, from)
		for _, row := range extents[at:] {
			if e, _ := meta.ParseExtent(row.value); e.Off >= start+lcfs.WindowSize {
				break
			}
			if r.More = m.MaxExtents > 0 && len(r.Extents) >= m.MaxExtents; r.More {
				break
			}
			r.Extents = append(r.Extents, &wire.FileRow{Ino: w.Ino, Row: row.value})
		}
	}
	for _, w := range g.WindowLists {
		if w.From > 0 {
			r.Windows = append(r.Windows, m.changedWindows(w)...)
			continue
		}
		r.Windows = append(r.Windows, m.listRows(meta.WindowKey(lcfs.Ino(w.Ino), w.Index), lcfs.MaxCommandRows)...)
	}
	for _, ino := range g.Xattrs {
		r.Xattrs = append(r.Xattrs, m.listRows(meta.Xattrs.Key(lcfs.Ino(ino)), math.MaxInt)...)
	}
	for _, id := range g.Chunks {
		if b, ok := m.chunks[lcfs.ChunkID(id)]; ok {
			r.Chunks = append(r.Chunks, &wire.ChunkRow{Id: id, Length: b.Length})
		}
	}
}

func mustParseDentry(row []byte) meta.Dentry {
	d, err := meta.ParseDentry(row)
	if err != nil {
		panic(err)
	}
	return d
}

// holdInode notes that a mount has an inode open.
func (m *Master) holdInode(c *Conn, ino lcfs.Ino) {
	if m.holders[ino] == nil {
		m.holders[ino] = map[*Conn]bool{}
	}
	m.holders[ino][c] = true
}

// releaseInode ends holdInode, and frees the inode if nothing needs it.
func (m *Master) releaseInode(c *Conn, ino lcfs.Ino) {
	delete(m.holders[ino], c)
	if n, ok := m.inode(ino); ok && n.Nlink == 0 && len(m.holders[ino]) == 0 {
		delete(m.holders, ino)
		for _, t := range []meta.Table{meta.Inodes, meta.Dentries, meta.Extents, meta.Windows, meta.Xattrs} {
			delete(m.rows, string(t.Key(ino)))
		}
	}
}

// inodesAfter returns the numbers of all inodes larger than after, with or without a name, in
// order.
func (m *Master) inodesAfter(after lcfs.Ino) (all []lcfs.Ino) {
	for c := range m.rows {
		ino := lcfs.Ino(binary.BigEndian.Uint64([]byte(c[containerSize-8:])))
		if meta.Table(c[0]) == meta.Inodes && ino > after {
			all = append(all, ino)
		}
	}
	slices.Sort(all)
	return all
}

// Count returns the number of inodes, with or without a name.
func (m *Master) Count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.inodesAfter(0))
}

// InodesBeforeEpoch answers as the masters do, but examines only a few records in one call.
func (c *Conn) InodesBeforeEpoch(_ context.Context, epoch uint32, after lcfs.Ino, limit int) (*wire.OlderReply, error) {
	m, r := c.m, &wire.OlderReply{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, ino := range m.inodesAfter(after) {
		if r.Looked == 50 || len(r.Inodes) == limit {
			r.Next = uint64(after)
			return r, nil
		}
		r.Looked++
		if n, _ := m.inode(ino); n.E < epoch {
			r.Inodes = append(r.Inodes, uint64(ino))
		}
		after = ino
	}
	return r, nil
}
