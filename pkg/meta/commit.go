package meta

import (
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// Commit is one change of a volume by a mount. The package comment lists the records that it must
// include.
type Commit struct {
	Chunks []ChunkCommit // take effect even if an inode's version is refused
	// the whole new records; each replaces version V-1 (V = 1 creates)
	Inodes []Inode
	// must match the stored rows; applied before Dentries, so that one Commit can replace a name
	Removed  []Dentry
	Dentries []Dentry     // must not exist
	Cut      []ExtentKey  // extents removed; must exist; applied before Extents
	Extents  []FileExtent // must not exist
	Windows  []Window     // added or overwritten
	Xattrs   []Xattr      // added or overwritten
	Unset    []Xattr      // removed, Value is empty; must exist
}

// ChunkCommit raises the committed length of a chunk that the session owns, reports how far its
// replicas have synced, or both.
//
// If Synced > 0, every writing replica has given a receipt for [0, Synced) with root SyncedRoot.
// Redo has the sealed bytes from RedoOff on. It must cover the range from max(Synced, the old
// length, the synced length S) to Length. Length may equal Old: for late receipts, or for rows that
// name bytes below it.
type ChunkCommit struct {
	Chunk       lcfs.ChunkID
	Old, Length uint32
	Root        lcfs.Hash // over [0, Length)
	MAC         [16]byte  // over the chunk's header, Length and Root (package seal)
	Synced      uint32
	SyncedRoot  lcfs.Hash
	Receipts    [][]byte // package pki
	RedoOff     uint32
	Redo        []byte
}

// ExtentKey names an extent row.
type ExtentKey struct {
	Ino lcfs.Ino
	Off int64
}

// FileExtent is an extent with the file that it belongs to.
type FileExtent struct {
	Ino lcfs.Ino
	Extent
}

// Rows counts the rows that the Commit touches; at most lcfs.MaxCommandRows are allowed.
func (c *Commit) Rows() int {
	return len(c.Chunks) + len(c.Inodes) + len(c.Removed) + len(c.Dentries) + len(c.Cut) + len(c.Extents) +
		len(c.Windows) + len(c.Xattrs) + len(c.Unset)
}

func appendRows[T any](dst []byte, rows []T, put func(*T, []byte) []byte) []byte {
	dst = be.AppendUint32(dst, uint32(len(rows)))
	for i := range rows {
		dst = put(&rows[i], dst)
	}
	return dst
}

func readRows[T any](r *reader, size int, read func(*T, *reader)) []T {
	n := r.Count(size)
	if n == 0 {
		return nil
	}
	rows := make([]T, n)
	for i := range rows {
		if read(&rows[i], r); r.Failed() {
			return nil
		}
	}
	return rows
}

// Append appends the encoded Commit. Rows inside it carry a version byte each, as they do on disk.
func (c *Commit) Append(dst []byte) []byte {
	dst = append(dst, version)
	dst = appendRows(dst, c.Chunks, (*ChunkCommit).append)
	dst = appendRows(dst, c.Inodes, (*Inode).Append)
	dst = appendRows(dst, c.Removed, (*Dentry).Append)
	dst = appendRows(dst, c.Dentries, (*Dentry).Append)
	dst = appendRows(dst, c.Cut, func(k *ExtentKey, b []byte) []byte {
		return be.AppendUint64(be.AppendUint64(b, uint64(k.Ino)), uint64(k.Off))
	})
	dst = appendRows(dst, c.Extents, func(e *FileExtent, b []byte) []byte {
		return e.Extent.Append(be.AppendUint64(b, uint64(e.Ino)))
	})
	dst = appendRows(dst, c.Windows, (*Window).Append)
	dst = appendRows(dst, c.Xattrs, (*Xattr).Append)
	return appendRows(dst, c.Unset, (*Xattr).Append)
}

// ParseCommit decodes a Commit. Its byte strings share b's memory.
func ParseCommit(b []byte) (*Commit, error) {
	r := reader{fields.Read(b)}
	if err := r.checkVersion("commit"); err != nil {
		return nil, err
	}
	c := &Commit{}
	c.Chunks = readRows(&r, 8, (*ChunkCommit).read)
	c.Inodes = readRows(&r, 8, withVersionByte((*Inode).read))
	c.Removed = readRows(&r, 8, withVersionByte((*Dentry).read))
	c.Dentries = readRows(&r, 8, withVersionByte((*Dentry).read))
	c.Cut = readRows(&r, 16, func(k *ExtentKey, r *reader) { k.Ino, k.Off = lcfs.Ino(r.U64()), int64(r.U64()) })
	c.Extents = readRows(&r, 8+1+extentSize, func(e *FileExtent, r *reader) {
		e.Ino = lcfs.Ino(r.U64())
		withVersionByte((*Extent).read)(&e.Extent, r)
	})
	c.Windows = readRows(&r, 8, withVersionByte((*Window).read))
	c.Xattrs = readRows(&r, 8, withVersionByte((*Xattr).read))
	c.Unset = readRows(&r, 8, withVersionByte((*Xattr).read))
	if err := r.checkEnd("commit"); err != nil {
		return nil, err
	}
	if c.Rows() > lcfs.MaxCommandRows {
		return nil, lcfs.Errorf("decode commit", lcfs.Limit, "%d rows, at most %d", c.Rows(), lcfs.MaxCommandRows)
	}
	return c, nil
}

// withVersionByte reads a record's own version byte first.
func withVersionByte[T any](read func(*T, *reader)) func(*T, *reader) {
	return func(t *T, r *reader) {
		if r.U8() != version {
			r.Fail()
			return
		}
		read(t, r)
	}
}

func (c *ChunkCommit) append(dst []byte) []byte {
	dst = be.AppendUint64(dst, uint64(c.Chunk))
	dst = be.AppendUint32(be.AppendUint32(dst, c.Old), c.Length)
	dst = append(append(dst, c.Root[:]...), c.MAC[:]...)
	dst = append(be.AppendUint32(dst, c.Synced), c.SyncedRoot[:]...)
	dst = appendRows(dst, c.Receipts, func(p *[]byte, b []byte) []byte { return fields.AppendBytes(b, *p) })
	dst = be.AppendUint32(dst, c.RedoOff)
	return append(be.AppendUint32(dst, uint32(len(c.Redo))), c.Redo...)
}

func (c *ChunkCommit) read(r *reader) {
	c.Chunk = lcfs.ChunkID(r.U64())
	c.Old, c.Length = r.U32(), r.U32()
	r.Fixed(c.Root[:])
	r.Fixed(c.MAC[:])
	c.Synced = r.U32()
	r.Fixed(c.SyncedRoot[:])
	c.Receipts = readRows(r, 2, func(p *[]byte, r *reader) { *p = r.Bytes() })
	c.RedoOff = r.U32()
	c.Redo = r.Take(int(r.U32()))
	if c.Length < c.Old || c.Length > lcfs.MaxChunkSize || c.Synced > lcfs.MaxChunkSize ||
		len(c.Receipts) > lcfs.MaxReplicas || len(c.Redo) > lcfs.MaxRedoCommand ||
		uint64(c.RedoOff)+uint64(len(c.Redo)) > lcfs.MaxChunkSize {
		r.Fail()
	}
}
